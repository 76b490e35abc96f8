//! How clients and nodes meet: questions on their way, what a node does with them, answers on their way back.

use std::time::Duration;

use kuberaft_core::kv::{OpResult, Row, TxnResult};
use kuberaft_replica::parts::turn::Request;

use crate::agenda::SimEvent;
use crate::clients::{Asking, ClientCall, ClientReaction, Ending, Reply, Token};
use crate::cluster::Cluster;
use crate::trace::Happening;

/// A client waits this much longer than the node that it asked may take, in microseconds.
const GRACE: u64 = 500_000;

impl Cluster {
    pub(super) fn think(&mut self, client: usize) {
        let wait = self.clients.think(client);
        self.add_in(wait, SimEvent::Think { client });
    }

    pub(super) fn on_think(&mut self, client: usize) {
        if self.clients_run && !self.clients.is_asking(client) {
            let (question, node) = self.clients.draw(client, self.machines.len());
            let node = self.reachable(node);
            self.ask_as(client, node, question);
        }
    }

    /// `node`, or a member that runs in its place, if all is calm and clients can know the members.
    pub(super) fn reachable(&self, node: usize) -> usize {
        let leader = self.leader().filter(|_| self.is_calm && self.setup.churn.is_some());
        let members = leader.map_or_default(|leader| self.running_members(leader));
        if members.is_empty() { node } else { members[node % members.len()] }
    }

    /// Asks in the name of a client that does not wait for another answer.
    pub(super) fn ask_as(&mut self, client: usize, node: usize, question: ClientCall) -> Token {
        let token = self.clients.ask(client, question.clone(), self.invariants.known());
        self.send_question(token, node, 0, question);
        token
    }

    /// Sends a question on its way after `wait` microseconds.
    fn send_question(&mut self, token: Token, node: usize, wait: u64, question: ClientCall) {
        let client = token.client;
        let timeout = self.clients.workload.timeout;
        self.invariants.asked(&question);
        self.trace.note(self.now, [11, client as u64, node as u64], || Happening::Asked {
            client,
            node,
            question,
        });
        let travels = 20 + self.random.around(100);
        self.add_in(wait + travels, SimEvent::Request { node, token });
        self.add_in(wait + micros(timeout) + GRACE, SimEvent::GiveUp { token });
    }

    pub(super) fn on_request(&mut self, node: usize, token: Token) {
        let Some(Asking { question, .. }) = self.clients.asking(token) else { return };
        let timeout = self.clients.workload.timeout;
        let is_stale = matches!(question, ClientCall::Read { is_stale: true, .. });
        let command = self.entry_for(token.client, question);
        let limit = self.setup.request_queue;
        let Some(process) = self.machines[node].process.as_mut().filter(|process| process.runs) else {
            // The connection is refused, or nobody answers.
            if self.random.chance(800) {
                self.reply(token, Reply::Ended(Ending::NotApplied));
            }
            return;
        };
        if is_stale {
            self.on_read_store(node, token);
            return;
        }
        let is_unfit = process
            .supervised
            .as_ref()
            .is_some_and(|supervised| supervised.state.remedies.turns_clients_away);
        if is_unfit || process.requests.len() >= limit {
            self.reply(token, Reply::Ended(Ending::NotApplied));
            return;
        }
        process.waiting.insert(token);
        let request = match command {
            Some(command) => self.write_request(node, token, command),
            None => Request::Read { timeout, reply: token },
        };
        self.process(node).requests.push_back(request);
        self.wake(node);
    }

    /// The request's task looks into the state and answers.
    pub(super) fn on_read_store(&mut self, node: usize, token: Token) {
        if self.end_renewal(node, token, true) {
            return;
        }
        let asking = self.clients.asking(token);
        let Some(Asking { question: ClientCall::Read { request, .. }, .. }) = asking else { return };
        let process = self.machines[node].process.as_ref();
        let answer = process
            .expect("only a running process is asked")
            .read(&self.client_principal(token.client), request);
        self.answer(node, token, answer);
    }

    /// A node answers one of those who wait for it.
    pub(super) fn answer(&mut self, node: usize, token: Token, mut reply: Reply) {
        if self.end_probe(node, token, Some(&reply)) {
            return;
        }
        self.process(node).waiting.remove(&token);
        if let Reply::Ended(Ending::Answered(answered)) = &mut reply
            && let Ok(result) = &mut answered.answer
            && !load_all(result, &mut |row| self.load(node, row))
        {
            reply = Reply::Ended(Ending::Unknown);
        }
        self.reply(token, reply);
    }

    /// Sends an answer on its way.
    pub(super) fn reply(&mut self, token: Token, reply: Reply) {
        if self.random.chance(self.lost_replies) {
            return;
        }
        let wait = 20 + self.random.around(100);
        self.add_in(wait, SimEvent::Reply { token, reply });
    }

    pub(super) fn on_reply(&mut self, token: Token, reply: Reply) {
        let (client, who) = (token.client, self.client_principal(token.client));
        if let Some(asking) = self.clients.asking(token) {
            let checked = self.invariants.told_to(&who, &asking.question, asking.known, &reply);
            self.check(checked);
        }
        let told = self.clients.end(token, &reply);
        if told == ClientReaction::Late {
            return;
        }
        let kind = match &reply {
            Reply::Ended(Ending::Answered(_)) | Reply::Denied { .. } => 0,
            Reply::Ended(Ending::NotApplied) => 1,
            Reply::Ended(Ending::Unknown) => 2,
        };
        self.trace.note(self.now, [12, client as u64, kind], || Happening::Answered {
            client,
            ending: reply.into_ending(),
        });
        if told == ClientReaction::AsksAgain {
            if let Some((token, node, wait, question)) = self.clients.ask_again(client, self.machines.len()) {
                let node = self.reachable(node);
                self.send_question(token, node, wait, question);
            }
        } else if client < self.clients.automatic() && self.clients_run {
            self.think(client);
        }
    }
}

fn load_all(result: &mut TxnResult, load: &mut dyn FnMut(&mut Row) -> bool) -> bool {
    result.results.iter_mut().all(|op| match op {
        OpResult::Put { previous, .. } => previous.iter_mut().all(&mut *load),
        OpResult::Delete { previous, .. } => previous.iter_mut().all(&mut *load),
        OpResult::Range(found) => found.rows.iter_mut().all(&mut *load),
        OpResult::Txn(result) => load_all(result, load),
    })
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX / 2)
}
