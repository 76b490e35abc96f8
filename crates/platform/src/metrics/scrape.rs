//! A copy of a node's metrics, which one scrape can complete and render while the node goes on counting.

use prometheus::proto::{Gauge, MetricFamily};
use prometheus::{Encoder, TextEncoder};

use super::Metrics;

/// The values of all metrics, each read once.
pub struct Scrape(Vec<MetricFamily>);

impl Scrape {
    /// Reads the metrics one after the other, so two of them may be from before and after the same change.
    #[must_use]
    pub fn of(metrics: &Metrics) -> Self {
        Self(metrics.registry.gather())
    }

    /// Replaces each series of the gauge `name`. `value` gets the series' first label, or an empty text if it has none.
    #[expect(clippy::cast_precision_loss, reason = "Prometheus has only floats")]
    pub fn set(&mut self, name: &str, value: impl Fn(&str) -> u64) {
        let families = self.0.iter_mut().filter(|family| family.name() == name);
        for series in families.flat_map(MetricFamily::mut_metric) {
            let mut gauge = Gauge::default();
            gauge.set_value(value(series.get_label().first().map_or("", |label| label.value())) as f64);
            series.set_gauge(gauge);
        }
    }

    /// Returns the text exposition.
    ///
    /// # Errors
    /// A metric that cannot be encoded.
    pub fn render(&self) -> Result<Vec<u8>, prometheus::Error> {
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.0, &mut text)?;
        Ok(text)
    }

    /// The text exposition of some metrics under other names. Each of `aliases` is a metric, its other name, and what its
    /// label `peer` is called there.
    ///
    /// # Errors
    /// A metric that cannot be encoded.
    pub fn render_as(mut self, aliases: &[(&str, &str, &str)]) -> Result<Vec<u8>, prometheus::Error> {
        self.0.retain_mut(|family| {
            let Some((_, alias, peer)) = aliases.iter().find(|(name, ..)| *name == family.name()) else {
                return false;
            };
            family.set_name((*alias).to_owned());
            for metric in family.mut_metric() {
                let mut labels = metric.take_label();
                labels
                    .iter_mut()
                    .filter(|label| label.name() == "peer")
                    .for_each(|label| label.set_name((*peer).to_owned()));
                metric.set_label(labels);
            }
            true
        });
        self.render()
    }
}
