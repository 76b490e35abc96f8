//! How a node becomes a member of a cluster: it asks the expected members, and then forms a cluster, gives way to another
//! founder, asks to be added, or stays out and says why.
//!
//! [`Bootstrap`] has no clock, network or disk; production and the simulator run it. The caller does what
//! [`Bootstrap::handle`] returns and passes on the result. Questions and messages of other nodes go to
//! [`Bootstrap::on_hello`], [`Bootstrap::on_form`] and [`Bootstrap::on_contact`]. The caller makes a [`BootstrapRecord`]
//! durable and passes it to [`Bootstrap::saved`] before it handles anything else. So a node accepts one cluster only, and
//! never says that it did before that is durable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kuberaft_types::{ClusterId, Instant, LogIndex, NodeId};

use super::formation::{
    Decision, Formed, HelloAnswer, Intent, Invitation, JoinPolicy, Local, RoundView, Standing,
};
use super::{AdminError, AdminReason, InitialCluster};

/// Pause before the list of expected members is read again, if there is none.
const EXPECTED_INTERVAL: Duration = Duration::from_secs(1);
/// Pause before a refused request to join is repeated.
const JOIN_INTERVAL: Duration = Duration::from_millis(300);

/// How a node may become a member of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Entrance {
    /// What to do if the expected members have a cluster already.
    pub policy: JoinPolicy,
    /// For how long another node of this name must have answered without a break, until this one stops.
    pub name_in_use_max: Duration,
    /// Pause between two rounds of questions.
    pub interval: Duration,
}

/// What the node's surroundings must permit. In Kubernetes the latch decides, see [`latch`](super::latch).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// To make an intent to form a cluster durable.
    Intend,
    /// To tell others of the cluster that this node forms under this id, and to start as its member.
    Form(ClusterId),
    /// To start again without the intent: for sure, nobody was told of it.
    ForgetIntent,
    /// To become a member of a cluster that made contact with this empty node. That cannot be undone.
    BeBound(ClusterId),
}

/// The result of one round of questions, by the name that was asked.
#[derive(Clone, Debug, Default)]
pub struct Round {
    /// What the others say of themselves.
    pub answers: BTreeMap<String, HelloAnswer>,
    /// Why some did not answer.
    pub silent: BTreeMap<String, String>,
}

impl Round {
    /// Why some did not answer, to be appended to what is waited for.
    #[must_use]
    pub fn silence(&self) -> String {
        self.silent.iter().map(|(name, why)| format!("; {name}: {why}")).collect::<Vec<_>>().concat()
    }
}

/// What a node must still know after a crash. A later record replaces the earlier one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapRecord {
    /// It forms this cluster.
    Intent(Intent),
    /// It is a member, permanently. The configuration, where there is one, must survive until it is the first entry of the
    /// log.
    Membership(Formed),
}

impl From<BootstrapRecord> for Standing {
    fn from(record: BootstrapRecord) -> Self {
        match record {
            BootstrapRecord::Intent(intent) => Self::Intent(intent),
            BootstrapRecord::Membership(formed) => Self::Member(formed),
        }
    }
}

/// The result of the last [`BootstrapStep`].
#[derive(Debug)]
pub enum BootstrapInput {
    /// At the start, after a pause, once a record is saved, and at any time when this node became a member meanwhile.
    Tick,
    /// The expected members, or why nobody is to be asked now.
    Expected(Result<InitialCluster, String>),
    /// What they answered, and a random id for the cluster that this node may form now.
    Answers(Round, ClusterId),
    /// Whether the surroundings agree, or what is waited for.
    Permitted(Result<(), String>),
    /// All invitations have arrived, or what went wrong.
    Invited(Result<(), String>),
    /// The entry that added this node, or why it was not added.
    Joined(Result<LogIndex, AdminError>),
}

/// What a node does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapStep {
    /// Read the list of expected members.
    ReadExpected,
    /// Ask the others of these members what they are. `forming`: this node may form a cluster, see
    /// [`Bootstrap::on_hello`].
    Ask {
        /// The expected members.
        cluster: InitialCluster,
        /// To be said in the question.
        forming: bool,
    },
    /// Ask the surroundings.
    Consult(Permission),
    /// Make this durable, pass it to [`Bootstrap::saved`], and continue with [`BootstrapInput::Tick`].
    Save(BootstrapRecord),
    /// Invite these to the intended cluster.
    Invite {
        /// The cluster.
        intent: Intent,
        /// Those that have not accepted it yet.
        invitations: Vec<Invitation>,
    },
    /// Ask one of these peers, by name, to be added to their cluster.
    Join {
        /// The cluster.
        cluster_id: ClusterId,
        /// Those that know it.
        peers: Vec<String>,
    },
    /// Wait so long, or until this node has become a member.
    Wait {
        /// What for.
        why: String,
        /// How long.
        pause: Duration,
    },
    /// This node is a member: start it.
    Done(Formed),
    /// This node cannot join under its id, and asking again would not help.
    Fail(AdminError),
}

/// A node, until it runs as a member of a cluster.
#[derive(Debug)]
pub struct Bootstrap {
    pub(super) local: Local,
    entrance: Entrance,
    pub(super) standing: Standing,
    /// In the latest answer to a node that may form a cluster: only an invitation that names it counts.
    pub(super) newest_nonce: Option<u64>,
    /// The names that were expected in the latest round.
    listed: BTreeSet<String>,
    awaited: Awaited,
    /// Another node that may form a cluster, and that has asked this one since the latest round began.
    rival: Option<NodeId>,
    /// The latch names the intended cluster, so no other one can be formed instead.
    keeps_intent: bool,
    /// Since when another node that answers has had this one's name.
    name_in_use_since: Option<Instant>,
    /// How to tell the founder to form a cluster, if it waits for that.
    how_to_form: Option<String>,
}

/// What the next input is about.
#[derive(Debug, Default)]
enum Awaited {
    #[default]
    Nothing,
    /// Answers of these.
    Answers(InitialCluster),
    /// Whether the intent may be forgotten, to decide on these answers.
    Review(InitialCluster, Round, ClusterId),
    /// Permission for this step.
    Permission(BootstrapStep),
    /// What the members of this cluster say to a request to join.
    Membership(ClusterId),
}

impl Bootstrap {
    /// A node whose data directory says `standing`.
    #[must_use]
    pub fn new(local: Local, standing: Standing, entrance: Entrance) -> Self {
        Self {
            local,
            entrance,
            standing,
            newest_nonce: None,
            listed: BTreeSet::new(),
            awaited: Awaited::Nothing,
            rival: None,
            keeps_intent: false,
            name_in_use_since: None,
            how_to_form: None,
        }
    }

    /// Adds `how_to_form` to what this node waits for, as long as neither it nor any peer knows of a cluster.
    #[must_use]
    pub fn advising(self, how_to_form: Option<String>) -> Self {
        Self { how_to_form, ..self }
    }

    /// This node.
    #[must_use]
    pub fn local(&self) -> &Local {
        &self.local
    }

    /// How this node stands to clusters.
    #[must_use]
    pub fn standing(&self) -> &Standing {
        &self.standing
    }

    /// Takes the result of the last step, and returns the next one. `now` is of any clock that does not run backwards.
    ///
    /// # Panics
    /// If the input does not belong to the last step.
    pub fn handle(&mut self, now: Instant, input: BootstrapInput) -> BootstrapStep {
        if let Standing::Member(formed) = &self.standing {
            return BootstrapStep::Done(formed.clone());
        }
        match (input, std::mem::take(&mut self.awaited)) {
            (BootstrapInput::Tick | BootstrapInput::Invited(Ok(())), _) => BootstrapStep::ReadExpected,
            (BootstrapInput::Expected(Ok(cluster)), _) => self.ask(cluster),
            (BootstrapInput::Expected(Err(why)), _) => BootstrapStep::Wait { why, pause: EXPECTED_INTERVAL },
            (BootstrapInput::Answers(round, new_id), Awaited::Answers(cluster)) => {
                if matches!(self.standing, Standing::Intent(_)) {
                    self.awaited = Awaited::Review(cluster, round, new_id);
                    return BootstrapStep::Consult(Permission::ForgetIntent);
                }
                self.decide(&cluster, &round, new_id, false)
            }
            (BootstrapInput::Permitted(permitted), Awaited::Review(cluster, round, new_id)) => {
                self.decide(&cluster, &round, new_id, permitted.is_ok())
            }
            (BootstrapInput::Permitted(Ok(())), Awaited::Permission(step)) => self.unless_rivalled(step),
            (BootstrapInput::Permitted(Err(why)), Awaited::Permission(step)) => {
                let is_intent = matches!(step, BootstrapStep::Save(BootstrapRecord::Intent(_)));
                self.keeps_intent |= is_intent && self.standing != Standing::Empty;
                self.wait(why)
            }
            (BootstrapInput::Invited(Err(why)), _) => self.wait(why),
            (BootstrapInput::Joined(joined), Awaited::Membership(cluster_id)) => {
                self.after_request(now, cluster_id, joined)
            }
            (input, awaited) => unreachable!("{awaited:?} was awaited, and {input:?} came"),
        }
    }

    fn ask(&mut self, cluster: InitialCluster) -> BootstrapStep {
        self.listed = cluster.members().iter().map(|member| member.name.clone()).collect();
        // Questions of one that forms, or may have begun to, make void what it has sent before.
        let forming = cluster.founder() == self.local.name || matches!(self.standing, Standing::Intent(_));
        self.rival = None;
        self.awaited = Awaited::Answers(cluster.clone());
        BootstrapStep::Ask { cluster, forming }
    }

    fn decide(
        &mut self,
        cluster: &InitialCluster,
        round: &Round,
        new_id: ClusterId,
        is_untold: bool,
    ) -> BootstrapStep {
        let (local, policy, answers) = (&self.local, self.entrance.policy, &round.answers);
        let view = RoundView { local, policy, cluster, answers, keeps_intent: self.keeps_intent };
        let anew = match &self.standing {
            Standing::Intent(intent) if is_untold => view.decide_anew(intent),
            _ => None,
        };
        let decision = anew.unwrap_or_else(|| view.decide(&self.standing));
        // Next to a cluster, the advice would only tempt somebody to form a second one.
        let knows_no_cluster = answers.values().all(|answer| answer.cluster_id.is_none());
        let advice = self.how_to_form.as_ref().filter(|_| knows_no_cluster);
        match (decision, &self.standing) {
            (Decision::Wait(why), Standing::Empty) if let Some(advice) = advice => {
                self.wait(format!("{why}{}; {advice}", round.silence()))
            }
            (Decision::Wait(why) | Decision::StayOut(why), _) => self.wait(why + &round.silence()),
            (Decision::Intend(configuration), _) => {
                let intent = Intent { cluster_id: new_id, configuration };
                self.after(Permission::Intend, BootstrapStep::Save(BootstrapRecord::Intent(intent)))
            }
            (Decision::Form(invitations), Standing::Intent(intent)) => {
                let intent = intent.clone();
                self.after(Permission::Form(intent.cluster_id), BootstrapStep::Invite { intent, invitations })
            }
            (Decision::Formed, Standing::Intent(intent)) => {
                let record = BootstrapRecord::Membership(intent.clone().into());
                self.after(Permission::Form(intent.cluster_id), BootstrapStep::Save(record))
            }
            (Decision::GiveWay(why), _) => {
                self.forget_intent();
                self.wait(format!(
                    "this node abandons the cluster that it started to form: no majority accepts it, and \
                     {why}"
                ))
            }
            (Decision::Join { cluster_id, peers }, _) => {
                self.forget_intent();
                self.awaited = Awaited::Membership(cluster_id);
                BootstrapStep::Join { cluster_id, peers }
            }
            (decision @ (Decision::Form(_) | Decision::Formed), standing) => {
                unreachable!("only an intent leads to {decision:?}, not {standing:?}")
            }
        }
    }

    fn after(&mut self, permission: Permission, step: BootstrapStep) -> BootstrapStep {
        self.awaited = Awaited::Permission(step);
        BootstrapStep::Consult(permission)
    }

    /// Two nodes that both take themselves for the founder must not both save an intent. Each could then invite a part of the
    /// others. Each needs the other's answer that it is empty, so at least one of them is asked during its own round.
    fn unless_rivalled(&self, step: BootstrapStep) -> BootstrapStep {
        match (&step, self.rival) {
            (BootstrapStep::Save(BootstrapRecord::Intent(_)), Some(rival)) => self
                .wait(format!("node {rival} is also trying to form a cluster: do the member lists differ?")),
            _ => step,
        }
    }

    fn wait(&self, why: String) -> BootstrapStep {
        BootstrapStep::Wait { why, pause: self.entrance.interval }
    }

    /// What is durable of the intent stays until another record replaces it: a node that crashes before that has it again.
    fn forget_intent(&mut self) {
        if matches!(self.standing, Standing::Intent(_)) {
            self.standing = Standing::Empty;
            // An invitation that depends on an answer from before is void.
            self.newest_nonce = None;
        }
    }

    fn after_request(
        &mut self,
        now: Instant,
        cluster_id: ClusterId,
        joined: Result<LogIndex, AdminError>,
    ) -> BootstrapStep {
        let Err(error) = joined else {
            // The leader makes contact.
            return self.wait(format!("cluster {cluster_id} has added this node; waiting for its leader"));
        };
        let is_in_use = error.reason == AdminReason::NameInUse;
        let since = is_in_use.then(|| self.name_in_use_since.unwrap_or(now));
        self.name_in_use_since = since;
        let is_permanent = since.is_some_and(|since| now.since(since) > self.entrance.name_in_use_max);
        // It was added and removed before it heard of either, so it has no data to set aside. It needs another id.
        let is_id_spent = error.reason == AdminReason::Removed
            && self.entrance.policy == JoinPolicy::Always
            && !matches!(self.standing, Standing::Intent(_));
        if is_permanent
            || is_id_spent
            || error.reason == AdminReason::FeatureLevel
            || error.assigned_id.is_some()
        {
            return BootstrapStep::Fail(error);
        }
        let why = format!("waiting to join cluster {cluster_id}: {error}");
        BootstrapStep::Wait { why, pause: JOIN_INTERVAL }
    }

    /// This is durable now.
    pub fn saved(&mut self, record: BootstrapRecord) {
        self.newest_nonce = None;
        self.standing = record.into();
    }

    /// What this node says of itself to `asker`. `nonce`: a random number, if the asker may form a cluster. `is_member`:
    /// whether the asker is a member, if this node runs and knows. The caller adds whether the asker was removed, and what
    /// is known of a third node.
    pub fn on_hello(&mut self, asker: NodeId, nonce: Option<u64>, is_member: Option<bool>) -> HelloAnswer {
        if nonce.is_some() {
            self.rival = Some(asker);
        }
        let nonce = nonce.filter(|_| self.standing == Standing::Empty);
        self.newest_nonce = nonce.or(self.newest_nonce);
        // A node that is not on its own list takes no part in forming a cluster.
        let is_listed = self.listed.contains(&self.local.name);
        HelloAnswer {
            node_id: self.local.node_id,
            name: self.local.name.clone(),
            client_addr: self.local.client_addr.clone(),
            peer_addr: self.local.peer_addr.clone(),
            cluster_id: self.standing.cluster_id(),
            nonce: nonce.unwrap_or(0),
            knows_asker: is_member.unwrap_or_else(|| self.standing.founded_as(asker).is_some()),
            knows_about: false,
            removed_asker: None,
            is_intent: matches!(self.standing, Standing::Intent(_)),
            listed: if is_listed { self.listed.clone() } else { BTreeSet::new() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::InitialMember;

    const X: ClusterId = ClusterId(0x10);
    const Y: ClusterId = ClusterId(0x20);

    /// Node 1, `a`, which forms the cluster of `a` and `b`.
    fn start(standing: Standing) -> Bootstrap {
        let local =
            Local { node_id: NodeId(1), name: "a".into(), client_addr: String::new(), peer_addr: None };
        let entrance = Entrance {
            policy: JoinPolicy::Auto,
            name_in_use_max: Duration::from_secs(3),
            interval: Duration::from_millis(100),
        };
        Bootstrap::new(local, standing, entrance)
    }

    /// What follows once `b` has answered.
    fn hear(node: &mut Bootstrap, now: Instant, answer: HelloAnswer, new_id: ClusterId) -> BootstrapStep {
        let member = |name: &str| InitialMember { name: name.into(), address: format!("{name}:1") };
        let cluster = InitialCluster::new(vec![member("a"), member("b")]).unwrap();
        assert_eq!(node.handle(now, BootstrapInput::Tick), BootstrapStep::ReadExpected);
        let asks = node.handle(now, BootstrapInput::Expected(Ok(cluster.clone())));
        assert_eq!(asks, BootstrapStep::Ask { cluster, forming: true });
        let answer = HelloAnswer { node_id: NodeId(2), name: "b".into(), ..answer };
        let round = Round { answers: [("b".into(), answer)].into(), silent: BTreeMap::new() };
        node.handle(now, BootstrapInput::Answers(round, new_id))
    }

    fn permit(node: &mut Bootstrap) -> BootstrapStep {
        node.handle(Instant(0), BootstrapInput::Permitted(Ok(())))
    }

    fn refuse(node: &mut Bootstrap) -> BootstrapStep {
        node.handle(Instant(0), BootstrapInput::Permitted(Err("not now".into())))
    }

    /// Lets `a` make an intent durable.
    fn intend(node: &mut Bootstrap, cluster_id: ClusterId) {
        hear(node, Instant(0), HelloAnswer::default(), cluster_id);
        let BootstrapStep::Save(record) = permit(node) else { panic!("nothing is saved") };
        node.saved(record);
        assert_eq!(node.standing().cluster_id(), Some(cluster_id));
    }

    #[test]
    fn the_surroundings_are_asked_before_anything_is_durable_or_told() {
        let mut node = start(Standing::Empty);
        let consults = hear(&mut node, Instant(0), HelloAnswer::default(), X);
        assert_eq!(consults, BootstrapStep::Consult(Permission::Intend));
        assert!(matches!(refuse(&mut node), BootstrapStep::Wait { why, .. } if why == "not now"));
        assert_eq!(*node.standing(), Standing::Empty);

        intend(&mut node, Y);
        let consults = hear(&mut node, Instant(0), HelloAnswer { nonce: 7, ..HelloAnswer::default() }, X);
        assert_eq!(consults, BootstrapStep::Consult(Permission::ForgetIntent));
        assert_eq!(refuse(&mut node), BootstrapStep::Consult(Permission::Form(Y)));
        let BootstrapStep::Invite { intent, invitations } = permit(&mut node) else {
            panic!("nobody is told")
        };
        assert_eq!((intent.cluster_id, invitations[0].nonce), (Y, 7));

        let accepted = HelloAnswer { cluster_id: Some(Y), ..HelloAnswer::default() };
        hear(&mut node, Instant(0), accepted, X);
        assert_eq!(refuse(&mut node), BootstrapStep::Consult(Permission::Form(Y)));
        let BootstrapStep::Save(record) = permit(&mut node) else { panic!("nothing is saved") };
        node.saved(record);
        assert!(matches!(node.handle(Instant(0), BootstrapInput::Tick), BootstrapStep::Done(_)));
    }

    /// Seed 56004464 on five nodes: two founders saved an intent at the same time, and each got a part of the others.
    #[test]
    fn a_founder_saves_no_intent_if_another_founder_asked_it_during_the_round() {
        let mut node = start(Standing::Empty);
        hear(&mut node, Instant(0), HelloAnswer::default(), X);
        assert_eq!(node.on_hello(NodeId(2), Some(7), None).cluster_id, None);
        assert!(
            matches!(permit(&mut node), BootstrapStep::Wait { why, .. } if why.contains("is also trying"))
        );

        // An earlier question does not count, nor does that of a node that forms no cluster.
        hear(&mut node, Instant(0), HelloAnswer::default(), X);
        node.on_hello(NodeId(2), None, None);
        assert!(matches!(permit(&mut node), BootstrapStep::Save(BootstrapRecord::Intent(_))));
    }

    #[test]
    fn a_node_that_was_made_a_member_meanwhile_is_done_whatever_comes() {
        let mut node = start(Standing::Empty);
        hear(&mut node, Instant(0), HelloAnswer::default(), X);
        let formed = node.on_contact(Y, NodeId(1)).unwrap().unwrap();
        node.saved(BootstrapRecord::Membership(formed.clone()));
        assert_eq!(permit(&mut node), BootstrapStep::Done(formed));
    }

    #[test]
    fn a_node_that_may_always_join_gives_up_an_id_that_was_removed() {
        for (policy, gives_up) in [(JoinPolicy::Always, true), (JoinPolicy::Wait, false)] {
            let mut node = start(Standing::Empty);
            node.entrance.policy = policy;
            let step = node.after_request(Instant(0), X, Err(AdminError::new(AdminReason::Removed, "no")));
            assert_eq!(matches!(step, BootstrapStep::Fail(_)), gives_up, "{step:?}");
        }
    }

    #[test]
    fn a_node_stops_once_another_one_has_had_its_name_for_long() {
        let mut node = start(Standing::Empty);
        let formed = HelloAnswer { cluster_id: Some(X), ..HelloAnswer::default() };
        let mut joins = |secs: u64, reason| {
            let now = Instant(secs * 1_000_000);
            let asks = hear(&mut node, now, formed.clone(), Y);
            assert_eq!(asks, BootstrapStep::Join { cluster_id: X, peers: vec!["b".into()] });
            node.handle(now, BootstrapInput::Joined(Err(AdminError::new(reason, "no"))))
        };
        for (secs, reason) in [
            (0, AdminReason::NameInUse),
            (2, AdminReason::NameInUse),
            (3, AdminReason::NoLeader),
            (4, AdminReason::NameInUse),
            (7, AdminReason::NameInUse),
        ] {
            assert!(matches!(joins(secs, reason), BootstrapStep::Wait { .. }), "after {secs} s");
        }
        assert!(matches!(joins(8, AdminReason::NameInUse), BootstrapStep::Fail(_)));
        assert!(matches!(joins(0, AdminReason::FeatureLevel), BootstrapStep::Fail(_)));
    }
}
