//! What a run of the playground is made of, and its limits.

use kuberaft_types::internal::shown_name;

use crate::scenario::Scenario;
use crate::scenario::stage::NODES;

pub(super) const ACTIONS_MAX: usize = 100;
/// A quarter of an hour at the web UI's normal speed.
pub(super) const RUN_MICROS_MAX: u64 = 30_000_000;
const VALUE_CHARS_MAX: usize = 6;

/// Nodes are numbered from 0.
#[derive(Clone, Debug)]
pub(super) enum LearnerAction {
    Write {
        node: usize,
        value: String,
    },
    Stop(usize),
    Start(usize),
    Expire(usize),
    /// Without `other`, all links of `node`.
    Link {
        node: usize,
        other: Option<usize>,
        is_cut: bool,
    },
    Drop(u64),
    PreVote(bool),
    SplitVote,
    Partition,
    Heal,
}

/// A run that is within the limits.
pub struct PlaygroundScript {
    pub(super) seed: u64,
    pub(super) nodes: usize,
    pub(super) scenario: Option<&'static Scenario>,
    /// By time, in microseconds.
    pub(super) actions: Vec<(u64, LearnerAction)>,
    pub(super) until: u64,
}

impl PlaygroundScript {
    /// Checks a run without playing it. `actions` is a list such as `1000.stop.2,5000.write.1.a`.
    ///
    /// # Errors
    /// What is malformed or too long, in a sentence.
    pub fn parse(
        seed: u64,
        nodes: u64,
        scenario: Option<&str>,
        actions: &str,
        until: u64,
    ) -> Result<Self, String> {
        let find =
            |name| Scenario::find(name).ok_or_else(|| format!("there is no scenario `{}`", shown_name(name)));
        let scenario = scenario.map(find).transpose()?;
        let nodes = match (nodes, scenario) {
            (3, _) => NODES,
            (5, None) => 5,
            _ => return Err("a playground has three or five nodes, and a scenario has three".into()),
        };
        if actions.split_terminator(',').nth(ACTIONS_MAX).is_some() {
            return Err(format!("a run has at most {ACTIONS_MAX} actions: go back, or start again"));
        }
        let parse = |text| {
            parse_action(text, nodes).ok_or_else(|| {
                format!("`{}` is not an action on {nodes} nodes, such as `1000.stop.2`", shown_name(text))
            })
        };
        let actions: Vec<_> = actions.split_terminator(',').map(parse).collect::<Result<_, _>>()?;
        if !actions.is_sorted_by_key(|(at, _)| *at) {
            return Err("the actions must be in the order of their times".into());
        }
        let until = until.max(actions.last().map_or(0, |(at, _)| *at));
        if until > RUN_MICROS_MAX {
            return Err(format!(
                "a run lasts at most {} s: go back, or start again",
                RUN_MICROS_MAX / 1_000_000
            ));
        }
        Ok(Self { seed, nodes, scenario, actions, until })
    }
}

fn parse_action(text: &str, nodes: usize) -> Option<(u64, LearnerAction)> {
    let node = |number: &str| number.parse::<usize>().ok()?.checked_sub(1).filter(|node| *node < nodes);
    let is_value = |value: &str| {
        (1..=VALUE_CHARS_MAX).contains(&value.len()) && value.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    let (at, rest) = text.split_once('.')?;
    let action = match rest.splitn(3, '.').collect::<Vec<_>>()[..] {
        ["write", to, value] if is_value(value) => {
            LearnerAction::Write { node: node(to)?, value: value.into() }
        }
        ["stop", which] => LearnerAction::Stop(node(which)?),
        ["start", which] => LearnerAction::Start(node(which)?),
        ["expire", which] => LearnerAction::Expire(node(which)?),
        [verb @ ("cut" | "restore"), a] => {
            LearnerAction::Link { node: node(a)?, other: None, is_cut: verb == "cut" }
        }
        [verb @ ("cut" | "restore"), a, b] if node(a) != node(b) => {
            LearnerAction::Link { node: node(a)?, other: Some(node(b)?), is_cut: verb == "cut" }
        }
        ["drop", id] => LearnerAction::Drop(id.parse().ok()?),
        ["prevote", state @ ("on" | "off")] => LearnerAction::PreVote(state == "on"),
        ["split"] => LearnerAction::SplitVote,
        ["partition"] => LearnerAction::Partition,
        ["heal"] => LearnerAction::Heal,
        _ => return None,
    };
    Some((at.parse().ok()?, action))
}
