//! Repeats each operation through each of kuberaft's interfaces, and prints a line of JSON with its rate.
//!
//! `bench/interfaces` compares those lines. `scripts/pgo` trains on the same load, so an operation that is missing here is optimized
//! for size.

mod grpc;
mod http;
mod store;

use std::io::Write;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use kuberaft_client::Store;
use kuberaft_client::store::put;
use kuberaft_types::internal::Random;
use kuberaft_types::{LeaseId, Revision};
use serde_json::json;
use tokio::task::JoinSet;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const BATCH: usize = 100;
const PAGE: usize = 500;
const OBJECT_BYTES: usize = 3_000;
const SMALL_BYTES: usize = 64;
const LARGE_BYTES: usize = 1_000_000;

#[derive(Parser)]
struct Options {
    /// The members, as HOST:PORT.
    #[arg(required = true)]
    endpoints: Vec<String>,
    /// The number of objects. There are five times as many small keys.
    #[arg(long, default_value_t = 2_000)]
    objects: usize,
    /// For each operation and interface.
    #[arg(long, default_value_t = 1_000)]
    millis: u64,
    #[arg(long, default_value_t = 1)]
    rounds: u32,
    /// Only these operations.
    #[arg(long)]
    only: Vec<Operation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Operation {
    Put,
    Get,
    GetLarge,
    Update,
    PutBatch,
    GetBatch,
    DeleteBatch,
    ListSmall,
    ListObjects,
    ListKeys,
    ListEarlier,
    Count,
    GrantAndRevoke,
    Renew,
    TimeToLive,
    NewWatch,
    Replay,
    Lock,
    Members,
    Connect,
}

impl Operation {
    /// An application lists from one task, and sends small requests from many.
    fn workers(self) -> usize {
        match self {
            Self::ListSmall | Self::ListObjects | Self::ListKeys | Self::ListEarlier | Self::Replay => 1,
            Self::GetLarge | Self::PutBatch | Self::GetBatch | Self::DeleteBatch | Self::Connect => 4,
            _ => 16,
        }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Interface {
    Grpc,
    Gateway,
    Http,
    Client,
}

/// What the store was filled with.
#[derive(Clone, Copy)]
struct Filled {
    objects: usize,
    /// Before the small keys were written for the second time.
    earlier: Revision,
    lease: LeaseId,
}

/// One task's requests.
struct Work {
    filled: Filled,
    endpoint: String,
    /// No other task writes below it.
    own_prefix: String,
    /// For the locks of the Rust client.
    session: Option<kuberaft_client::store::Session>,
    random: Random,
}

impl Work {
    fn small_keys(&self) -> usize {
        5 * self.filled.objects
    }

    fn any_object(&mut self) -> String {
        key("objects/", self.random.index(self.filled.objects))
    }

    fn batch(&mut self) -> Vec<(String, String)> {
        (0..BATCH)
            .map(|number| (key(&self.own_prefix, number), text(&mut self.random, SMALL_BYTES)))
            .collect()
    }
}

fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}namespace-{:03}/name-{number:07}", number % 100)
}

fn text(random: &mut Random, bytes: usize) -> String {
    let mut text = String::new();
    while text.len() < bytes {
        text += &random.next_u64().to_string();
    }
    text.truncate(bytes);
    text
}

fn expect_count(found: usize, expected: usize) -> Outcome {
    if found == expected {
        Ok(())
    } else {
        Err(format!("expected {expected} keys or events, found {found}").into())
    }
}

async fn fill(endpoint: &str, objects: usize) -> Outcome<Filled> {
    let (store, mut random) = (Store::connect([endpoint]).await?, Random::new(0, 0));
    let mut write = async |prefix: &str, count: usize, bytes: usize| {
        for first in (0..count).step_by(BATCH) {
            let puts = (first..count.min(first + BATCH))
                .map(|number| put(key(prefix, number), text(&mut random, bytes)));
            store.txn().then(puts).await?;
        }
        store.put("filled", prefix).await
    };
    write("large/", 1, LARGE_BYTES).await?;
    write("objects/", objects, OBJECT_BYTES).await?;
    let earlier = write("small/", 5 * objects, SMALL_BYTES).await?;
    write("small/", 5 * objects, SMALL_BYTES).await?;
    Ok(Filled { objects, earlier, lease: grpc::grant(endpoint).await? })
}

/// Returns how often it has run `operation`, or `None` if the interface does not have it.
async fn repeat(
    interface: Interface,
    operation: Operation,
    mut work: Work,
    until: Instant,
) -> Outcome<Option<u32>> {
    async fn count(until: Instant, mut run: impl AsyncFnMut() -> Outcome<bool>) -> Outcome<Option<u32>> {
        let mut done = 0;
        while done == 0 || Instant::now() < until {
            if !run().await? {
                return Ok(None);
            }
            done += 1;
        }
        Ok(Some(done))
    }
    match interface {
        Interface::Grpc => {
            let channel = grpc::connect(&work.endpoint).await?;
            count(until, async move || grpc::run(&channel, operation, &mut work).await.map(|()| true)).await
        }
        Interface::Gateway => {
            let mut connection = http::Connection::open(&work.endpoint).await?;
            count(until, async move || connection.run_in_gateway(operation, &mut work).await).await
        }
        Interface::Http => {
            let mut connection = http::Connection::open(&work.endpoint).await?;
            count(until, async move || connection.run(operation, &mut work).await).await
        }
        Interface::Client => {
            let store = Store::connect([&work.endpoint]).await?;
            count(until, async move || store::run(&store, operation, &mut work).await).await
        }
    }
}

async fn measure(
    options: &Options,
    filled: Filled,
    interface: Interface,
    operation: Operation,
) -> Outcome<Option<f64>> {
    let (began, mut workers) = (Instant::now(), JoinSet::new());
    for (worker, endpoint) in (0..operation.workers() as u64).zip(options.endpoints.iter().cycle()) {
        let own_prefix = format!("own/{worker}/");
        let work = Work {
            filled,
            endpoint: endpoint.clone(),
            own_prefix,
            session: None,
            random: Random::new(worker, 1),
        };
        workers.spawn_local(repeat(
            interface,
            operation,
            work,
            began + Duration::from_millis(options.millis),
        ));
    }
    let counts: Vec<Option<u32>> = workers.join_all().await.into_iter().collect::<Outcome<_>>()?;
    Ok(counts.into_iter().sum::<Option<u32>>().map(|count| f64::from(count) / began.elapsed().as_secs_f64()))
}

#[expect(clippy::disallowed_methods, reason = "a script reads its lines")]
async fn measure_all(options: Options) -> Outcome {
    let filled = fill(&options.endpoints[0], options.objects).await?;
    for &operation in if options.only.is_empty() { Operation::value_variants() } else { &options.only } {
        for &interface in (0..options.rounds).flat_map(|_| Interface::value_variants()) {
            let Some(rate) = measure(&options, filled, interface, operation).await? else { continue };
            let line = json!({"operation": format!("{operation:?}"), "interface": format!("{interface:?}"), "rate": rate});
            writeln!(std::io::stdout(), "{line}")?;
        }
    }
    Ok(())
}

// One thread, which leaves the other cores to the members.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    tokio::task::LocalSet::new().run_until(measure_all(Options::parse())).await
}
