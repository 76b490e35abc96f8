//! What a node asks others of themselves, and why some do not answer.

use std::collections::BTreeMap;

use kuberaft_core::membership::{HelloAnswer, InitialCluster, Local, Round};
use kuberaft_types::{ClusterId, NodeId};
use tokio::task::JoinSet;

use super::dial::{self, DialError, Resolver, Silence};
use super::hello::check_version;
use super::proto;
use super::settings::TransportSettings;

/// The reasons that were warned of: one warning for each member and change of its reason.
#[derive(Default)]
pub(super) struct Silences(BTreeMap<String, String>);

impl Silences {
    pub(super) fn warn_of(&mut self, silent: &BTreeMap<String, String>) {
        for (name, why) in silent {
            if self.0.get(name) != Some(why) {
                tracing::warn!(peer = name, "a member cannot be asked: {why}");
            }
        }
        self.0.clone_from(silent);
    }
}

/// What each of the other members says of itself, by name, or how it is silent at the first two of its addresses.
pub async fn who_answers(
    local: &Local,
    cluster: &InitialCluster,
    resolver: &Resolver,
    settings: &TransportSettings,
) -> BTreeMap<String, Result<HelloAnswer, Silence>> {
    let question = Question::new(local, false, resolver, settings);
    let mut found: BTreeMap<String, Result<HelloAnswer, Silence>> = BTreeMap::new();
    for attempt in 0..2 {
        for (name, answer) in question.ask_others(cluster, attempt).await {
            let answer = answer.map_err(|error| Silence::from(&error));
            match (found.get_mut(&name), answer) {
                (None, answer) => drop(found.insert(name, answer)),
                (Some(before), Ok(answer)) => *before = Ok(answer),
                (Some(Err(before)), Err(silence)) => *before = silence.max(*before),
                (Some(Ok(_)), Err(_)) => {}
            }
        }
    }
    found
}

/// What a node asks others of themselves.
#[derive(Clone)]
pub(super) struct Question {
    local: Local,
    /// Whether it would be this node that forms the cluster.
    forming: bool,
    /// The id and the name of a node that they may know.
    about: (NodeId, String),
    resolver: Resolver,
    settings: TransportSettings,
}

impl Question {
    pub(super) fn new(
        local: &Local,
        forming: bool,
        resolver: &Resolver,
        settings: &TransportSettings,
    ) -> Self {
        let (resolver, settings) = (resolver.clone(), settings.clone());
        Self { local: local.clone(), forming, about: (NodeId(0), String::new()), resolver, settings }
    }

    /// Asks whether they know this node, too.
    pub(super) fn about(self, id: NodeId, name: &str) -> Self {
        Self { about: (id, name.to_owned()), ..self }
    }

    /// What the other members answer, or why they do not, by name.
    pub(super) async fn ask_all(&self, cluster: &InitialCluster, attempt: usize) -> Round {
        let mut round = Round::default();
        for (name, answer) in self.ask_others(cluster, attempt).await {
            match answer {
                Ok(answer) => drop(round.answers.insert(name, answer)),
                Err(error) => drop(round.silent.insert(name, error.explain())),
            }
        }
        round
    }

    async fn ask_others(
        &self,
        cluster: &InitialCluster,
        attempt: usize,
    ) -> Vec<(String, Result<HelloAnswer, DialError>)> {
        let others = cluster.others(&self.local.name).map(|member| member.name.clone());
        let mut questions = self.ask_each(others, attempt);
        let mut answers = Vec::new();
        while let Some(joined) = questions.join_next().await {
            match joined {
                Ok(answer) => answers.push(answer),
                Err(error) => tracing::error!("a query to a member failed: {error}"),
            }
        }
        answers
    }

    /// Asks all of these at the same time, beginning at the `attempt`th address of each.
    pub(super) fn ask_each(
        &self,
        names: impl IntoIterator<Item = String>,
        attempt: usize,
    ) -> JoinSet<(String, Result<HelloAnswer, DialError>)> {
        let mut questions = JoinSet::new();
        for name in names {
            let question = self.clone();
            questions.spawn(async move {
                let answer = question.ask(&name, attempt).await;
                (name, answer)
            });
        }
        questions
    }

    async fn ask(&self, name: &str, attempt: usize) -> Result<HelloAnswer, DialError> {
        HelloAnswer::try_from(self.hello(name, attempt).await?).map_err(|_| DialError::Incomplete)
    }

    /// Returns the response of the member `name` as it came.
    pub(super) async fn hello(&self, name: &str, attempt: usize) -> Result<proto::HelloResponse, DialError> {
        let Self { local, forming, about, resolver, settings } = self;
        let (mut client, address) = dial::connect(name, resolver, attempt, settings).await?;
        let route = proto::Route::new(ClusterId(0), local.node_id, NodeId(0));
        let question = proto::HelloRequest {
            route: Some(route),
            sender: Some(dial::introduction(local, settings.feature_level)),
            forming: *forming,
            about: about.0.0,
            about_name: about.1.clone(),
            ..proto::HelloRequest::default()
        };
        match dial::ask(&address, settings, client.hello(question)).await {
            // It has taken the connection.
            Err(DialError::Timeout(address)) => Err(DialError::Unanswered(address)),
            Err(error) => Err(error),
            Ok(response) => {
                check_version(response.sender.as_ref())?;
                Ok(response)
            }
        }
    }
}
