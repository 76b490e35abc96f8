//! How a cluster comes to be: nodes with empty directories do what [`Bootstrap`] says, as in production, until each belongs
//! to a cluster and starts. Meanwhile questions and invitations are lost or late, processes end between any two steps, and
//! directories are emptied. In some runs there is a latch, as in Kubernetes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use kuberaft_core::membership::latch::Latch;
use kuberaft_core::membership::{
    AdminReason, Bootstrap, BootstrapInput, BootstrapRecord, BootstrapStep, Entrance, Formed, HelloAnswer,
    InitialCluster, InitialMember, Intent, Invitation, JoinPolicy, Local, Permission, Round, Standing,
    founding_record, latch, silent_before_replaced,
};
use kuberaft_plant::Plant;
use kuberaft_raft::Status;
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::wal::{Owner, Wal};
use kuberaft_types::internal::Random;
use kuberaft_types::{ClusterId, Instant, NodeId};

use crate::agenda::SimEvent;
use crate::cluster::{Cluster, DIRECTORY, options};
use crate::disk::{Crash, SimDisk};
use crate::files::SimFiles;
use crate::network::Fate;
use crate::stream::Stream;
use crate::trace::Happening;

/// How long answers and invitations are waited for, in microseconds.
const ANSWERS_WITHIN: u64 = 100_000;
/// Outside Kubernetes nobody joins here: this is about forming.
const ENTRANCE: Entrance = Entrance {
    policy: JoinPolicy::Wait,
    name_in_use_max: Duration::ZERO,
    interval: Duration::from_millis(100),
};
/// A node whose directory is emptied gets its next id: so far from the one before.
pub(super) const IDS: u64 = 8;

/// What is known of the forming of a cluster, from outside.
pub(super) struct Founding {
    initial: InitialCluster,
    /// The newest intent of each founder, from when it is durable and others may be told.
    intents: BTreeMap<NodeId, Intent>,
    /// Questions and invitations are lost or late.
    pub(super) is_rough: bool,
    /// Whoever forms first loses its directory as soon as it has invited the others, and forms again.
    former_falls: bool,
    /// It has: what it formed may be known to one disk alone, and be lost permanently with that.
    former_fell: bool,
    /// A node that takes itself for the founder until then: its list is corrected late.
    misled: Option<(usize, Instant)>,
    /// What names the cluster that was formed, if there is something outside of the nodes' disks that does.
    pub(super) latch: Option<Latch>,
}

impl Founding {
    pub(super) fn new(nodes: usize) -> Self {
        let member = |node| InitialMember { name: name(node), address: format!("{}:1", name(node)) };
        let initial = InitialCluster::new((0..nodes).map(member).collect());
        Self {
            initial: initial.expect("different names"),
            intents: BTreeMap::new(),
            is_rough: true,
            former_falls: false,
            former_fell: false,
            misled: None,
            latch: None,
        }
    }
}

/// What a data directory holds in addition to log and state.
#[derive(Default)]
pub(super) struct SimDirectory {
    pub(super) standing: Standing,
    /// On its way to the disk: when that begins and ends, and what it takes the place of.
    saving: Option<(Instant, Instant, Standing)>,
    /// The log was opened: the node has run as a member.
    pub(super) was_opened: bool,
    pub(super) was_emptied: bool,
}

impl SimDirectory {
    /// The directory of a member.
    pub(super) fn of(cluster_id: ClusterId) -> Self {
        let standing = Standing::Member(Formed { cluster_id, configuration: None });
        Self { standing, was_opened: true, ..Self::default() }
    }

    fn save(&mut self, standing: Standing, begun: Instant, done_at: Instant) {
        let before = std::mem::replace(&mut self.standing, standing);
        self.saving = Some((begun, done_at, before));
    }

    /// The process ended at `now`: what was not durable may be there or not; what had not begun is not.
    pub(super) fn crash(&mut self, now: Instant, random: &mut Random) {
        if let Some((begun, done_at, before)) = self.saving.take()
            && (begun > now || (done_at > now && random.chance(500)))
        {
            self.standing = before;
        }
    }
}

/// A process that does not belong to a cluster yet.
pub(super) struct Founder {
    bootstrap: Bootstrap,
    /// Number of the round of questions.
    round: u64,
    answers: BTreeMap<String, HelloAnswer>,
    /// On its way to the disk until `busy_until`; a node that asks waits.
    saving: Option<BootstrapRecord>,
    busy_until: Instant,
}

/// What a founder waits for.
#[derive(Clone, Copy, Debug)]
pub(super) enum FounderEvent {
    /// A pause is over.
    Tick,
    /// Later answers do not count.
    AnswersDue {
        round: u64,
    },
    Saved,
    /// The directory is emptied.
    Empty,
}

/// What nodes say to each other while a cluster is formed.
#[derive(Clone, Debug)]
pub(super) enum Rpc {
    Hello { asker: NodeId, incarnation: u64, round: u64, forming: bool },
    Answer { incarnation: u64, round: u64, answer: HelloAnswer },
    Form { target: NodeId, nonce: u64, offered: Formed },
}

fn name(node: usize) -> String {
    format!("n{}", node + 1)
}

impl Cluster {
    /// How many disks may be lost without hindering the others. Before the cluster is there, one disk alone may know what the
    /// first founder began or, if there were two founders, whom it accepted. Otherwise two know the cluster's members.
    pub(super) fn spare_disks(&self) -> usize {
        let minority = (self.machines.len() - 1) / 2;
        if !self.setup.founds || self.is_formed() {
            minority
        } else if self.founding.former_fell || self.founding.misled.is_some() {
            0
        } else {
            minority.min(1)
        }
    }

    /// Lets all nodes start with empty directories, some of which are emptied again.
    pub(super) fn begin_founding(&mut self) {
        if Stream::Latch.of(self.setup.seed).chance(400) {
            self.founding.latch = Some(Latch::Empty);
        }
        // In Kubernetes, all read the same list.
        if self.founding.latch.is_none() && self.random.chance(500) {
            let (node, until) = (self.random.index(self.machines.len()), self.random.below(3_000_000));
            self.founding.misled = Some((node, Instant(self.now.0 + until)));
        }
        // With a latch, nobody forms another cluster once the first one's founder has lost its directory.
        self.founding.former_falls = self.random.chance(500) && self.founding.latch.is_none();
        if self.founding.former_falls {
            return;
        }
        for _ in 0..self.random.index(4) {
            let (node, wait) = (self.random.index(self.machines.len()), self.random.below(500_000));
            self.add_in(wait, SimEvent::Founding { node, incarnation: 0, step: FounderEvent::Empty });
        }
    }

    /// Whether every node that runs or may run belongs to one cluster and knows its members, or has to stay out of it
    /// permanently. Before, the founder's configuration may be on fewer than a majority of the disks.
    #[must_use]
    pub fn is_formed(&self) -> bool {
        let members = |node: &usize| self.machines[*node].process.is_some();
        let Some(member) = (0..self.machines.len()).find(members) else { return false };
        let Some(founders) = self.status(member).and_then(|status| status.configuration) else {
            return false;
        };
        self.machines.iter().enumerate().all(|(node, machine)| {
            let knows = |status: Status| status.configuration.is_some();
            // The simulator itself holds back a node whose disk went back, and `must_settle_rollback` judges that one.
            let is_excused = self.is_lost(node) || self.has_gone_back(node);
            self.status(node).is_some_and(knows) || is_excused || !founders.is_voter(machine.id)
        })
    }

    /// Whether a node is not in the cluster: it asks to be, or will do so once it starts with its emptied directory.
    #[must_use]
    pub fn is_outside(&self, node: usize) -> bool {
        let machine = &self.machines[node];
        let is_new = machine.directory.was_emptied && !machine.directory.was_opened;
        machine.founder.is_some() || (is_new && machine.process.is_none())
    }

    /// Questions and invitations are no longer lost or late.
    pub fn calm_founding(&mut self) {
        self.founding.is_rough = false;
    }

    fn local(&self, node: usize) -> Local {
        Local {
            node_id: self.machines[node].id,
            name: self.setup.name_of(node),
            client_addr: String::new(),
            peer_addr: None,
        }
    }

    /// The list that a node was started with.
    fn list(&self, node: usize) -> InitialCluster {
        let initial = &self.founding.initial;
        if self.founding.misled.is_none_or(|(misled, until)| misled != node || until <= self.now) {
            return initial.clone();
        }
        let mut members = initial.members().to_vec();
        members.rotate_left(node);
        InitialCluster::new(members).expect("the same names").founded_by_first()
    }

    fn tell_founding(&mut self, node: usize, what: impl FnOnce() -> String) {
        self.trace.note(self.now, [30, node as u64, 0], || Happening::Fault { what: what() });
    }

    /// The cluster that the directory is a member's of. A log without a record of it is left by a node that ended in
    /// between.
    pub(super) fn settle_directory(&mut self, node: usize) -> Result<Option<ClusterId>, StorageError> {
        let machine = &mut self.machines[node];
        if let Standing::Member(formed) = &machine.directory.standing {
            return Ok(Some(formed.cluster_id));
        }
        let directory = Path::new(DIRECTORY);
        if !Wal::exists(&machine.files, directory)? {
            return Ok(None);
        }
        let cluster_id = Wal::owner(&machine.files, directory)?.cluster_id;
        machine.directory.standing = Standing::Member(Formed { cluster_id, configuration: None });
        Ok(Some(cluster_id))
    }

    pub(super) fn start_founder(&mut self, node: usize) {
        let name_in_use_max = silent_before_replaced(self.setup.raft.election_timeout);
        let of_chart = Entrance { policy: JoinPolicy::Always, name_in_use_max, ..ENTRANCE };
        let entrance = if self.setup.is_on_kubernetes { of_chart } else { ENTRANCE };
        let bootstrap =
            Bootstrap::new(self.local(node), self.machines[node].directory.standing.clone(), entrance);
        self.machines[node].founder = Some(Box::new(Founder {
            bootstrap,
            round: 0,
            answers: BTreeMap::new(),
            saving: None,
            busy_until: self.now,
        }));
        self.tell_founding(node, || format!("n{} asks who forms a cluster", node + 1));
        self.plan_step(node, 1000, FounderEvent::Tick);
    }

    fn plan_step(&mut self, node: usize, micros: u64, step: FounderEvent) {
        let incarnation = self.machines[node].incarnation;
        self.add_in(micros, SimEvent::Founding { node, incarnation, step });
    }

    pub(super) fn on_founding(&mut self, node: usize, incarnation: u64, step: FounderEvent) {
        let machine = &self.machines[node];
        if matches!(step, FounderEvent::Empty) {
            self.empty_directory(node);
            return;
        }
        let Some(founder) = machine.founder.as_ref().filter(|_| machine.incarnation == incarnation) else {
            return;
        };
        let until = machine.paused_until.max(founder.busy_until);
        // The disk does not pause with the process, and nothing may come between a record and its result.
        if until > self.now && !matches!(step, FounderEvent::Saved) {
            self.add(until, SimEvent::Founding { node, incarnation, step });
            return;
        }
        match step {
            FounderEvent::Tick => self.go_on_founding(node, BootstrapInput::Tick),
            FounderEvent::AnswersDue { round } if round == founder.round => self.take_answers(node),
            FounderEvent::Saved => self.on_saved(node),
            FounderEvent::AnswersDue { .. } | FounderEvent::Empty => {}
        }
    }

    /// Does what the way into a cluster wants, up to what takes time.
    fn go_on_founding(&mut self, node: usize, mut input: BootstrapInput) {
        loop {
            let Some(founder) = self.machines[node].founder.as_mut() else { return };
            let had_intent = matches!(founder.bootstrap.standing(), Standing::Intent(_));
            let step = founder.bootstrap.handle(self.now, input);
            if had_intent && *founder.bootstrap.standing() == Standing::Empty {
                self.founding.intents.remove(&self.machines[node].id);
            }
            self.tell_founding(node, || format!("n{}: {step:?}", node + 1));
            input = match step {
                BootstrapStep::ReadExpected if self.setup.is_on_kubernetes => {
                    BootstrapInput::Expected(self.expected_pods(node))
                }
                BootstrapStep::ReadExpected => BootstrapInput::Expected(Ok(self.list(node))),
                BootstrapStep::Consult(permission) => BootstrapInput::Permitted(self.permits(permission)),
                BootstrapStep::Ask { cluster, forming } => return self.ask_all(node, &cluster, forming),
                BootstrapStep::Save(record) => return self.save(node, record),
                BootstrapStep::Invite { intent, invitations } => {
                    return self.invite(node, &intent, invitations);
                }
                BootstrapStep::Wait { pause, .. } => {
                    let micros = u64::try_from(pause.as_micros()).unwrap_or(u64::MAX);
                    return self.plan_step(node, micros, FounderEvent::Tick);
                }
                BootstrapStep::Done(_) => {
                    self.machines[node].founder = None;
                    self.check_one_cluster();
                    return self.start(node);
                }
                BootstrapStep::Join { peers, .. } => BootstrapInput::Joined(self.ask_to_join(node, &peers)),
                BootstrapStep::Fail(error) => {
                    if error.reason == AdminReason::Removed {
                        self.machines[node].id.0 += IDS;
                    }
                    return self.halt(node, &error.detail);
                }
            };
        }
    }

    /// As a StatefulSet's latch does, or as a list without one.
    fn permits(&mut self, permission: Permission) -> Result<(), String> {
        let Some(latch) = self.founding.latch else { return permission.without_latch() };
        if (self.founding.is_rough && self.random.chance(100))
            || (self.setup.is_on_kubernetes && !self.reaches_api())
        {
            return latch::permits(Latch::Unreachable, permission, "latch", &[]);
        }
        let latch = match permission {
            Permission::Form(id) if latch == Latch::Empty => *self.founding.latch.insert(Latch::Filled(id)),
            _ => latch,
        };
        latch::permits(latch, permission, "latch", &[])
    }

    fn on_saved(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.directory.saving = None;
        let Some(founder) = machine.founder.as_mut() else { return };
        let Some(record) = founder.saving.take() else { return };
        if let BootstrapRecord::Intent(intent) = &record {
            self.founding.intents.insert(machine.id, intent.clone());
        }
        founder.bootstrap.saved(record);
        self.on_founding(node, self.incarnation(node), FounderEvent::Tick);
    }

    fn ask_all(&mut self, node: usize, listed: &InitialCluster, forming: bool) {
        let (asker, incarnation) = (self.machines[node].id, self.machines[node].incarnation);
        let Some(founder) = self.machines[node].founder.as_mut() else { return };
        founder.round += 1;
        founder.answers.clear();
        let round = founder.round;
        for other in (0..self.machines.len()).filter(|other| *other != node) {
            if listed.address(&self.setup.name_of(other)).is_some() {
                self.send_rpc(node, other, Rpc::Hello { asker, incarnation, round, forming });
            }
        }
        self.plan_step(node, ANSWERS_WITHIN, FounderEvent::AnswersDue { round });
    }

    fn take_answers(&mut self, node: usize) {
        let new_id = ClusterId(self.random.next_u64() | 1);
        let Some(founder) = self.machines[node].founder.as_mut() else { return };
        founder.round += 1;
        let round = Round { answers: std::mem::take(&mut founder.answers), silent: BTreeMap::new() };
        self.go_on_founding(node, BootstrapInput::Answers(round, new_id));
    }

    fn send_rpc(&mut self, from: usize, to: usize, rpc: Rpc) {
        let Fate::Arrives(at, _) = self.network.send(self.now, from, to) else { return };
        let mut late = 0;
        if self.founding.is_rough {
            if self.random.chance(100) {
                return;
            }
            late = if self.random.chance(250) { self.random.below(800_000) } else { 0 };
        }
        self.add(Instant(at.0 + late), SimEvent::Rpc { from, to, rpc: Box::new(rpc) });
    }

    pub(super) fn on_rpc(&mut self, from: usize, to: usize, rpc: Box<Rpc>) {
        let machine = &self.machines[to];
        let runs = machine.process.is_some() || machine.founder.is_some();
        if !runs || self.network.is_cut(from, to) {
            return;
        }
        let busy_until = machine.founder.as_ref().map_or(Instant(0), |founder| founder.busy_until);
        let until = machine.paused_until.max(busy_until);
        if until > self.now {
            self.add(until, SimEvent::Rpc { from, to, rpc });
            return;
        }
        match *rpc {
            Rpc::Hello { asker, incarnation, round, forming } => {
                let answer = self.hello(to, asker, forming);
                self.send_rpc(to, from, Rpc::Answer { incarnation, round, answer });
            }
            Rpc::Answer { incarnation, round, answer } => {
                let others = self.machines.len() - 1;
                let machine = &mut self.machines[to];
                let is_new = machine.incarnation == incarnation;
                let Some(founder) =
                    machine.founder.as_mut().filter(|founder| is_new && founder.round == round)
                else {
                    return;
                };
                founder.answers.insert(self.setup.name_of(from), answer);
                if founder.answers.len() == others {
                    self.take_answers(to);
                }
            }
            Rpc::Form { target, nonce, offered } => self.on_form(from, to, target, nonce, offered),
        }
    }

    /// As the transport answers.
    pub(super) fn hello(&mut self, node: usize, asker: NodeId, forming: bool) -> HelloAnswer {
        let members = self.status(node).and_then(|status| status.configuration);
        let nonce = self.random.next_u64();
        let local = self.local(node);
        let machine = &mut self.machines[node];
        if let Some(founder) = machine.founder.as_mut() {
            return founder.bootstrap.on_hello(asker, forming.then_some(nonce), None);
        }
        let is_member = members.is_some_and(|members| members.member(asker).is_some());
        let standing = machine.directory.standing.clone();
        Bootstrap::new(local, standing, ENTRANCE).on_hello(asker, None, Some(is_member))
    }

    /// Sends what invites others. What became of it shows in their next answers.
    fn invite(&mut self, node: usize, intent: &Intent, invitations: Vec<Invitation>) {
        // What it sent is still on its way when it forms another cluster under another id.
        let falls = std::mem::take(&mut self.founding.former_falls);
        if falls {
            self.founding.former_fell = true;
            let wait = self.random.below(20_000);
            self.add_in(wait, SimEvent::Founding { node, incarnation: 0, step: FounderEvent::Empty });
        }
        for Invitation { name: invited, node_id, nonce } in invitations {
            let Some(to) = (0..self.machines.len()).find(|to| self.setup.name_of(*to) == invited) else {
                continue;
            };
            let rpc = Rpc::Form { target: node_id, nonce, offered: intent.clone().into() };
            if falls {
                let wait = self.random.below(600_000);
                self.add_in(wait, SimEvent::Rpc { from: node, to, rpc: Box::new(rpc) });
                continue;
            }
            if self.founding.is_rough && self.random.chance(200) {
                let wait = self.random.below(5000);
                self.add_in(wait, SimEvent::Founding { node: to, incarnation: 0, step: FounderEvent::Empty });
            }
            self.send_rpc(node, to, rpc);
        }
        self.plan_step(node, ANSWERS_WITHIN, FounderEvent::Tick);
    }

    /// Makes a record durable, that of a membership behind the log that it needs.
    fn save(&mut self, node: usize, record: BootstrapRecord) {
        let (begun, is_kept) = match &record {
            BootstrapRecord::Membership(formed) => (self.create_log(node, formed), true),
            BootstrapRecord::Intent(intent) => {
                self.check_intent(node, intent);
                (Some(self.now), !self.setup.planted().is(Plant::IntentNotPersisted))
            }
        };
        let (Some(begun), Some(founder)) = (begun, self.machines[node].founder.as_mut()) else { return };
        let done_at = Instant(begun.0 + self.random.between(200, 20_000));
        (founder.saving, founder.busy_until) = (Some(record.clone()), done_at);
        if is_kept {
            self.machines[node].directory.save(record.into(), begun, done_at);
        }
        self.plan_step(node, done_at.0 - self.now.0, FounderEvent::Saved);
    }

    /// An earlier intent is abandoned only if one of its members no longer exists.
    fn check_intent(&mut self, node: usize, intent: &Intent) {
        let ids: BTreeSet<NodeId> = self.machines.iter().map(|machine| machine.id).collect();
        // A StatefulSet may be scaled meanwhile. There, the latch is what keeps the cluster one.
        if let Some(earlier) = self.founding.intents.get(&self.machines[node].id)
            && !self.setup.is_on_kubernetes
            && earlier.configuration.voters.keys().all(|id| ids.contains(id))
        {
            let what = format!(
                "n{} intends cluster {}, and abandons {}, all of whose members exist",
                node + 1,
                intent.cluster_id,
                earlier.cluster_id
            );
            self.report("a founder keeps its intent", what);
        }
    }

    /// Returns when the log is on the disk.
    fn create_log(&mut self, node: usize, formed: &Formed) -> Option<Instant> {
        let Formed { cluster_id, configuration } = formed;
        let first = configuration.as_ref().map(founding_record);
        let machine = &self.machines[node];
        let (files, owner) = (machine.files.clone(), Owner { node_id: machine.id, cluster_id: *cluster_id });
        files.disk().begin(self.now);
        let created =
            Wal::create(files.clone(), Path::new(DIRECTORY), owner, options(&self.setup), first.as_ref());
        let created_at = files.disk().end();
        if let Err(error) = created {
            // It ends when it sees the error; until then its disk continues.
            self.machines[node].files.disk().crash(self.now, Crash::Killed);
            self.halt(node, &error.to_string());
            return None;
        }
        self.tell_founding(node, || format!("n{} accepts cluster {cluster_id}", node + 1));
        Some(created_at)
    }

    fn on_form(&mut self, from: usize, node: usize, target: NodeId, nonce: u64, offered: Formed) {
        let machine = &mut self.machines[node];
        let Some(founder) = machine.founder.as_mut().filter(|_| target == machine.id) else { return };
        if self.setup.planted().is(Plant::NonceNotChecked) {
            founder.bootstrap.on_hello(NodeId(from as u64), Some(nonce), None);
        }
        let is_empty = *founder.bootstrap.standing() == Standing::Empty;
        let cluster_id = offered.cluster_id;
        let accepted = founder.bootstrap.on_form(nonce, offered);
        if is_empty && self.permits(Permission::BeBound(cluster_id)).is_err() {
            return;
        }
        if let Ok(Some(formed)) = accepted {
            self.save(node, BootstrapRecord::Membership(formed));
        }
    }

    /// A member's message has come to a process that does not run yet: it may make that one a member.
    pub(super) fn on_first_contact(&mut self, from: usize, to: usize) {
        let members = self.status(from).and_then(|status| status.configuration);
        let target = Some(self.machines[to].id)
            .filter(|id| members.is_some_and(|members| members.member(*id).is_some()));
        let cluster_id = self.machines[from].directory.standing.cluster_id();
        let (Some(target), Some(cluster_id)) = (target, cluster_id) else { return };
        let (sender, machine) = (self.machines[from].id, &self.machines[to]);
        let Some(founder) = &machine.founder else { return };
        if founder.busy_until > self.now || machine.paused_until > self.now {
            return;
        }
        let is_founder = founder.bootstrap.standing().founded_as(sender).is_some();
        if let Ok(Some(formed)) = founder.bootstrap.on_contact(cluster_id, target)
            && (is_founder || self.permits(Permission::BeBound(cluster_id)).is_ok())
        {
            self.save(to, BootstrapRecord::Membership(formed));
        }
    }

    fn check_one_cluster(&mut self) {
        let member = |standing: &Standing| match standing {
            Standing::Member(formed) => Some(formed.cluster_id),
            _ => None,
        };
        let clusters: BTreeSet<ClusterId> =
            self.machines.iter().filter_map(|machine| member(&machine.directory.standing)).collect();
        if clusters.len() > 1 {
            self.report("one cluster", format!("nodes are members of {clusters:?}"));
        }
        let is_latched = |id: &ClusterId| self.founding.latch.is_none_or(|latch| latch == Latch::Filled(*id));
        if !clusters.iter().all(is_latched) {
            let what =
                format!("nodes are members of {clusters:?}, and the latch is {:?}", self.founding.latch);
            self.report("the latch names the cluster", what);
        }
    }

    /// Takes a node's directory away before it has run as a member: it is another node then.
    fn empty_directory(&mut self, node: usize) {
        let nodes = self.machines.len();
        let gone = (0..nodes).filter(|node| self.is_flipped(*node)).count();
        let machine = &self.machines[node];
        // Nobody can form another cluster then, so people have to help.
        let is_latched = self
            .founding
            .intents
            .get(&machine.id)
            .is_some_and(|intent| self.founding.latch == Some(Latch::Filled(intent.cluster_id)));
        if machine.directory.was_opened || self.is_flipped(node) || gone >= (nodes - 1) / 2 || is_latched {
            return;
        }
        self.end_process(node, Crash::PowerLost, "its directory is emptied");
        self.tell(|| format!("n{}'s directory is emptied", node + 1));
        let disk = SimDisk::new(Random::new(self.random.next_u64(), 0), self.setup.disk);
        let machine = &mut self.machines[node];
        machine.id = NodeId(machine.id.0 + IDS);
        machine.directory = SimDirectory { was_emptied: true, ..SimDirectory::default() };
        machine.files = SimFiles::new(disk);
        let wait = self.random.between(1000, 300_000);
        self.add_in(wait, SimEvent::Restart { node });
    }
}

#[cfg(test)]
mod tests;
