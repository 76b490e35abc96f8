//! Finds a time of day in a log whose clocks may have been wrong.

use super::WallTime;

/// A stretch of the log during which the wall clock ran without a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClockPeriod {
    /// The first reading.
    pub from: WallTime,
    /// The last reading.
    pub until: WallTime,
    /// Another clock disagreed with this one.
    pub is_doubtful: bool,
}

/// Where a time lies. The numbers are positions in the list of periods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TimeLocation {
    /// A clock showed it during each of these periods. There are several if a clock was set back.
    Within(Vec<usize>),
    /// No clock showed it, as while there was no leader. It lies after the first period and before the second; `None` stands
    /// for the beginning or the end of the log. Doubtful periods may lie between the two.
    Between(Option<usize>, Option<usize>),
    /// No clock showed it, and the clocks from the first period to the second contradict each other.
    Disputed(usize, usize),
}

/// Finds `time` among `periods`, which are in the order of the log.
#[must_use]
pub fn locate(periods: &[ClockPeriod], time: WallTime) -> TimeLocation {
    let numbered = || periods.iter().enumerate();
    let showing = numbered().filter(|(_, period)| (period.from..=period.until).contains(&time));
    let showing: Vec<usize> = showing.map(|(at, _)| at).collect();
    if !showing.is_empty() {
        return TimeLocation::Within(showing);
    }
    // A step forward looks the same whether the cluster was down or a clock was set. It counts as downtime, unless the
    // reading on one of its sides is out of order: that clock was wrong, and writes may have been made at `time`.
    let trusted = || numbered().filter(|(_, period)| !period.is_doubtful);
    let before = trusted().rfind(|(_, period)| period.until < time);
    let after = trusted().find(|(_, period)| period.from > time);
    if let (Some((last, _)), Some((first, _))) = (before, after)
        && first < last
    {
        return TimeLocation::Disputed(first.saturating_sub(1), (last + 1).min(periods.len() - 1));
    }
    let ahead_of_before = before.and_then(|(last, before)| {
        trusted().rfind(|(at, period)| *at < last && period.until.is_well_after(before.until))
    });
    let behind_after = after.and_then(|(first, after)| {
        trusted().find(|(at, period)| *at > first && after.from.is_well_after(period.until))
    });
    let position = |found: Option<(usize, _)>| found.map(|(at, _)| at);
    if ahead_of_before.is_none() && behind_after.is_none() {
        return TimeLocation::Between(position(before), position(after));
    }
    let first = position(ahead_of_before.or(before)).unwrap_or(0);
    TimeLocation::Disputed(first, position(behind_after.or(after)).unwrap_or(periods.len() - 1))
}

#[cfg(test)]
mod tests {
    use super::TimeLocation::{Between, Disputed, Within};
    use super::*;

    fn periods(seconds: &[(u64, u64)]) -> Vec<ClockPeriod> {
        let period = |&(from, until)| ClockPeriod { from: at(from), until: at(until), is_doubtful: false };
        seconds.iter().map(period).collect()
    }

    fn at(seconds: u64) -> WallTime {
        WallTime::from_ms(seconds * 1_000)
    }

    #[test]
    fn a_step_forward_is_downtime() {
        let periods = periods(&[(100, 200), (300, 400)]);
        assert_eq!(locate(&periods, at(50)), Between(None, Some(0)));
        assert_eq!(locate(&periods, at(200)), Within(vec![0]));
        assert_eq!(locate(&periods, at(250)), Between(Some(0), Some(1)));
        assert_eq!(locate(&periods, at(450)), Between(Some(1), None));
        assert_eq!(locate(&[], at(1)), Between(None, None));
    }

    #[test]
    fn a_wrong_clock_spoils_only_the_times_at_which_it_led() {
        for wrong in [(9_200, 9_300), (10, 20)] {
            let periods = periods(&[(100, 200), wrong, (300, 400)]);
            assert_eq!(locate(&periods, at(150)), Within(vec![0]));
            assert_eq!(locate(&periods, at(250)), Disputed(0, 2));
            assert_eq!(locate(&periods, at(350)), Within(vec![2]));
        }
    }

    #[test]
    fn a_clock_that_is_set_back_shows_a_time_twice() {
        assert_eq!(locate(&periods(&[(100, 200), (150, 300)]), at(170)), Within(vec![0, 1]));
    }

    #[test]
    fn a_clock_that_is_known_to_be_wrong_disputes_nothing() {
        let mut periods = periods(&[(100, 200), (9_200, 9_300), (300, 400), (500, 600)]);
        assert_eq!(locate(&periods, at(450)), Disputed(0, 3));
        periods[1].is_doubtful = true;
        assert_eq!(locate(&periods, at(450)), Between(Some(2), Some(3)));
        assert_eq!(locate(&periods, at(250)), Between(Some(0), Some(2)));
    }
}
