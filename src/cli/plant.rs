//! Naming a planted bug on the command line.

use kuberaft_types::internal::{Plant, Planted};

/// The bug of this name, if this program can plant it.
pub(super) fn parse_plant(text: &str) -> Result<Plant, String> {
    if !Planted::POSSIBLE {
        let build = "cargo build --release --features planted-bugs";
        return Err(format!("this build cannot plant bugs; rebuild with: {build}"));
    }
    Plant::named(text).ok_or_else(|| {
        let names: Vec<&str> = Plant::all().map(Plant::name).collect();
        format!("the bugs are {}", names.join(", "))
    })
}

/// The same, with the bugs in access control.
pub(super) fn parse_planted(text: &str) -> Result<Planted, String> {
    match Planted::all().find(|(_, name, _)| *name == text) {
        Some((planted, ..)) => Ok(planted),
        None if Planted::POSSIBLE => {
            let names: Vec<&str> = Planted::all().map(|(_, name, _)| name).collect();
            Err(format!("the bugs are {}", names.join(", ")))
        }
        None => parse_plant(text).map(Planted::new),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_need_a_program_that_can() {
        let parsed = parse_plant("no-flush");
        if Planted::POSSIBLE {
            assert_eq!(parsed, Ok(Plant::NoFlush));
            assert!(parse_plant("no-such-bug").unwrap_err().contains("two-votes-a-term"));
        } else {
            assert!(parsed.unwrap_err().contains("--features planted-bugs"));
        }
    }
}
