//! The progress of a long command, on standard error.

use std::io::IsTerminal;
use std::path::Path;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressState, ProgressStyle, WeakProgressBar};
use parking_lot::Mutex;

/// Time between two lines where there is no terminal.
const INTERVAL: Duration = Duration::from_secs(5);

/// The bar that is on the screen, if it has not been dropped.
static SHOWN: Mutex<Option<WeakProgressBar>> = Mutex::new(None);

/// What a progress bar counts.
#[derive(Clone, Copy)]
pub(super) enum ProgressUnit {
    Bytes,
    /// Things with this plural name.
    Items(&'static str),
}

/// Returns a bar that is drawn only on a terminal, and is cleared when it is dropped. It shows the remaining time if
/// `is_sized`; the caller then sets its length.
pub(super) fn bar(verb: &'static str, unit: ProgressUnit, is_sized: bool) -> ProgressBar {
    let (done, total, rate) = match unit {
        ProgressUnit::Bytes => ("{binary_bytes}", "{binary_total_bytes}".into(), "{binary_bytes_per_sec}"),
        ProgressUnit::Items(name) => ("{human_pos}", format!("{{human_len}} {name}"), "{items_per_sec}"),
    };
    let template = if is_sized {
        format!("{verb} [{{wide_bar}}] {done} of {total}, {rate}, {{eta}} left")
    } else {
        format!("{verb} {done}, {rate}")
    };
    let style = ProgressStyle::with_template(&template).expect("the templates are constant");
    let style = style.with_key("items_per_sec", |state: &ProgressState, out: &mut dyn std::fmt::Write| {
        let _ = write!(out, "{:.0}/s", state.per_sec());
    });
    let bar = ProgressBar::no_length().with_style(style.progress_chars("=> "));
    *SHOWN.lock() = Some(bar.downgrade());
    bar
}

/// Returns a bar for reading the input at `path`, whose size is known if it is a regular file.
pub(super) fn file_bar(verb: &'static str, path: &Path) -> ProgressBar {
    let metadata = path.metadata().ok().filter(|metadata| metadata.is_file() && path.as_os_str() != "-");
    let bar = bar(verb, ProgressUnit::Bytes, metadata.is_some());
    if let Some(metadata) = metadata {
        bar.set_length(metadata.len());
    }
    bar
}

/// Runs `print` while the bar is off the screen.
pub(super) fn above_bar<T>(print: impl FnOnce() -> T) -> T {
    let shown = SHOWN.lock().as_ref().and_then(WeakProgressBar::upgrade);
    match shown {
        Some(bar) => bar.suspend(print),
        None => print(),
    }
}

/// On a terminal one line that changes, otherwise a new line from time to time.
pub(super) struct ProgressLine {
    is_terminal: bool,
    since: Instant,
    printed_at: Instant,
}

impl ProgressLine {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self { is_terminal: std::io::stderr().is_terminal(), since: now, printed_at: now }
    }

    /// Shows `line` until something else is shown; only on a terminal.
    pub(super) fn show(&self, line: &str) {
        if self.is_terminal {
            // Only the last row of a line that wraps would be erased. A terminal without a size does not wrap.
            let width = console::Term::stderr()
                .size_checked()
                .map_or(usize::MAX, |(_, width)| usize::from(width).max(2));
            note_part!("\r\x1b[2K{}", console::truncate_str(line, width - 1, "…"));
        }
    }

    /// Says what is waited for, and for how long already.
    pub(super) fn waiting_for(&mut self, what: &str) {
        let line = format!("waiting for {what}, {} s", self.since.elapsed().as_secs());
        if !self.is_terminal && self.printed_at.elapsed() >= INTERVAL {
            note!("{line}");
            self.printed_at = Instant::now();
        }
        self.show(&line);
    }

    /// Makes room for other output.
    pub(super) fn clear(&self) {
        self.show("");
    }
}
