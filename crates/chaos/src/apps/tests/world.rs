//! Three members with the production `api` and `service`, and a network in memory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_client::store::internal::{ClientBug, Dial, Dialing, with_bug};
use kuberaft_client::tls::Connector;
use kuberaft_client::tls::internal::reading_once;
use kuberaft_core::supervisor::MemberState;
use kuberaft_node::api::connection::MemoryPort;
use kuberaft_node::service::{Service, ServiceSettings, plant_leaving_by_creation};
use kuberaft_runtime::driver::MemoryCluster;
use kuberaft_runtime::{HoldSafety, HoldsRequest, HoldsResponses};
use kuberaft_types::internal::Random;
use parking_lot::Mutex;
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, copy_bidirectional, duplex, split,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_rustls::TlsAcceptor;

use super::certificates::{Certificates, MEMBER_NAME};
use crate::apps::access::AppClient;
use crate::apps::oracle::locked;

const TICK: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    RetryReadsThePresent,
    RetryAppliesAgain,
    EndedCallDeletesItsKey,
    CertificateIsReadOnce,
    Client(ClientBug),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Health {
    #[default]
    Up,
    /// Its kernel accepts connections and bytes, which it reads when it wakes.
    Hung,
    /// From the other members. Clients reach it.
    CutOff,
    Down,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Faults {
    pub(super) members: [Health; 3],
    /// Of a thousand pieces of data, so many are late or lost, or break their connection.
    pub(super) mishaps: u32,
    /// A bit for each client that reaches no member.
    pub(super) isolated: u64,
}

#[derive(Clone, Copy)]
pub(super) struct ClientSetup {
    /// It has one address, of a load balancer.
    pub(super) is_balanced: bool,
    pub(super) is_http1: bool,
    pub(super) has_certificate: bool,
}

#[derive(Clone)]
struct Member {
    service: Arc<Service>,
    port: MemoryPort,
    tls: TlsAcceptor,
}

pub(super) struct World {
    seed: u64,
    bug: Option<Bug>,
    started: Instant,
    pub(super) certificates: Arc<Certificates>,
    ticks: watch::Sender<()>,
    faults: watch::Sender<Faults>,
    cluster: Mutex<MemoryCluster>,
    members: Mutex<[Option<Member>; 3]>,
}

impl World {
    pub(super) fn start(seed: u64, bug: Option<Bug>) -> Arc<Self> {
        let (ticks, faults, cluster, members) = Default::default();
        let (started, certificates) = (Instant::now(), Certificates::start());
        let world = Arc::new(Self { seed, bug, started, certificates, ticks, faults, cluster, members });
        locked(&world.cluster).rereads = bug == Some(Bug::RetryReadsThePresent);
        locked(&world.cluster).forgets = bug == Some(Bug::RetryAppliesAgain);
        // A missing bound does harm only together with this.
        locked(&world.cluster).pins_nothing = bug == Some(Bug::Client(ClientBug::RetryHasNoBound));
        world.set(Faults::default());
        tokio::spawn(Arc::clone(&world).run());
        world
    }

    async fn run(self: Arc<Self>) {
        loop {
            // Readiness goes by the system's clock, and must not depend on how fast this test runs.
            let confirmed = Some(kuberaft_runtime::driver::now().after(Duration::from_hours(1)));
            for Member { service, .. } in locked(&self.members).iter().flatten() {
                service.oversight.publish(Arc::new(MemberState { confirmed, ..MemberState::default() }));
            }
            let connected = self.faults.borrow().members.map(|health| health == Health::Up);
            locked(&self.cluster).tick(self.started.elapsed(), connected);
            self.ticks.send_replace(());
            sleep(TICK).await;
        }
    }

    pub(super) async fn next_tick(&self) {
        self.ticks.subscribe().changed().await.unwrap();
    }

    /// Waits until the log has grown. Members apply that entry in the next tick.
    pub(super) async fn next_write(&self) {
        let before = locked(&self.cluster).entries();
        while locked(&self.cluster).entries() == before {
            self.next_tick().await;
        }
    }

    pub(super) fn set(self: &Arc<Self>, faults: Faults) {
        self.faults.send_replace(faults);
        for (at, member) in locked(&self.members).iter_mut().enumerate() {
            if faults.members[at] == Health::Down {
                member.take().inspect(|member| member.service.drain());
            } else if member.is_none() {
                let service = Service::sample(ServiceSettings::default());
                service.start_on(locked(&self.cluster).restart(at));
                if self.bug == Some(Bug::EndedCallDeletesItsKey) {
                    plant_leaving_by_creation(&service.queues);
                }
                // A strong reference would be a cycle, and keep each seed's cluster in memory.
                let world = Arc::downgrade(self);
                let ask = move |request: &HoldsRequest| {
                    world.upgrade().map_or_else(Default::default, |world| world.ask_others(at, request))
                };
                service.queues.ask_members_by(Box::new(ask));
                *member = Some(Member {
                    port: MemoryPort::new(&service),
                    tls: self.certificates.acceptor(),
                    service,
                });
            }
        }
    }

    fn ask_others(self: &Arc<Self>, sender: usize, request: &HoldsRequest) -> HoldsResponses {
        let ask = |receiver: usize| {
            let world = Arc::clone(self);
            let request = request.clone();
            Box::pin(async move {
                sleep(Duration::from_millis(2)).await;
                let is_reached = |faults: &Faults| {
                    faults.members[sender] == Health::Up
                        && matches!(faults.members[receiver], Health::Up | Health::Down)
                };
                world.faults.subscribe().wait_for(is_reached).await.unwrap();
                let member = locked(&world.members)[receiver].clone();
                member.map_or(HoldSafety::Unsure, |member| member.service.queues.on_holds(request))
            }) as _
        };
        (0..3).filter(|member| *member != sender).map(ask).collect()
    }

    pub(super) fn set_member(self: &Arc<Self>, member: usize, health: Health) {
        let mut faults = *self.faults.borrow();
        faults.members[member] = health;
        self.set(faults);
    }

    pub(super) fn compact(&self) {
        locked(&self.cluster).compact(self.started.elapsed());
    }

    pub(super) fn flood_outcomes(&self) {
        locked(&self.cluster).flood_outcomes(self.started.elapsed());
    }

    /// The client's first connection leads to the member `number % 3`.
    pub(super) fn client(self: &Arc<Self>, number: usize, is_balanced: bool, is_http1: bool) -> AppClient {
        self.client_with(number, ClientSetup { is_balanced, is_http1, has_certificate: false })
    }

    pub(super) fn client_with(self: &Arc<Self>, number: usize, setup: ClientSetup) -> AppClient {
        let ClientSetup { is_balanced, is_http1, has_certificate } = setup;
        let state = Mutex::new((Random::new(self.seed, 100 + number as u64), number));
        // Of the others, every second one knows a name with three addresses, in place of a list.
        let addresses = if !is_balanced && number % 2 == 1 { 3 } else { 1 };
        let tls = has_certificate.then(|| self.certificates.connector());
        let tls = tls
            .map(|tls| if self.bug == Some(Bug::CertificateIsReadOnce) { reading_once(&tls) } else { tls });
        let dial = Arc::new(WorldDial {
            world: Arc::clone(self),
            client: number,
            is_balanced,
            addresses,
            tls,
            state,
        });
        let client = AppClient::new(dial, if is_balanced { 1 } else { 3 / addresses }, is_http1, None);
        let bug = if let Some(Bug::Client(bug)) = self.bug { Some(bug) } else { None };
        AppClient { store: with_bug(&client.store, bug), ..client }
    }
}

struct WorldDial {
    world: Arc<World>,
    client: usize,
    is_balanced: bool,
    addresses: usize,
    tls: Option<Connector>,
    /// With the member that the first endpoint leads to.
    state: Mutex<(Random, usize)>,
}

impl Dial for WorldDial {
    fn addresses(&self) -> usize {
        self.addresses
    }

    fn dial(&self, endpoint: usize) -> Dialing<'_> {
        Box::pin(async move {
            sleep(Duration::from_millis(1)).await;
            let (Member { port, tls, .. }, client, server) = self.connect(endpoint)?;
            let Some(connector) = &self.tls else {
                tokio::spawn(port.serve(server));
                return Ok(Box::new(client) as _);
            };
            tokio::spawn(async move {
                let (mut encrypted, (mut plain, at_port)) = (tls.accept(server).await?, duplex(1 << 16));
                tokio::spawn(port.serve(at_port));
                copy_bidirectional(&mut encrypted, &mut plain).await
            });
            Ok(Box::new(connector.over(MEMBER_NAME, client).await?) as _)
        })
    }
}

impl WorldDial {
    /// Returns a member, and the client's and the server's end of a connection to it.
    fn connect(&self, endpoint: usize) -> io::Result<(Member, DuplexStream, DuplexStream)> {
        let (random, first) = &mut *locked(&self.state);
        let member = (*first + endpoint) % 3;
        if self.is_balanced {
            // It never notices a failed member. But no client gets past one that it is sent to every time.
            *first += 1 + random.index(2);
        }
        let reached = locked(&self.world.members)[member].clone().ok_or(io::ErrorKind::ConnectionRefused)?;
        let ((client, near), (far, server)) = (duplex(1 << 16), duplex(1 << 16));
        let ((near_in, near_out), (far_in, far_out)) = (split(near), split(far));
        let mut faults = self.world.faults.subscribe();
        let [up, down] = [(); 2].map(|()| Wire {
            faults: faults.clone(),
            client: self.client,
            member,
            seed: random.next_u64(),
        });
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = faults.wait_for(|faults| faults.members[member] == Health::Down) => {}
                _ = async { tokio::try_join!(up.carry(near_in, far_out), down.carry(far_in, near_out)) } => {}
            }
        });
        Ok((reached, client, server))
    }
}

/// One direction of a connection.
struct Wire {
    faults: watch::Receiver<Faults>,
    client: usize,
    member: usize,
    seed: u64,
}

impl Wire {
    async fn carry(
        mut self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let (mut buffer, opened) = (vec![0; 1 << 14], Instant::now());
        loop {
            let count = from.read(&mut buffer).await?;
            // By the time and not by the piece, because tokio orders the tasks of one instant at random.
            let mut random = Random::new(self.seed, opened.elapsed().as_millis().try_into().unwrap());
            let mut delay = Duration::from_millis(2);
            if random.chance(self.faults.borrow().mishaps) {
                delay = match random.below(3) {
                    0 => return Err(io::ErrorKind::ConnectionReset.into()),
                    1 => Duration::from_hours(1),
                    _ => random.up_to_twice(Duration::from_secs(4)),
                };
            }
            sleep(delay).await;
            let is_open =
                |it: &Faults| it.members[self.member] != Health::Hung && it.isolated >> self.client & 1 == 0;
            self.faults.wait_for(is_open).await.unwrap();
            if count == 0 {
                return to.shutdown().await;
            }
            to.write_all(&buffer[..count]).await?;
        }
    }
}
