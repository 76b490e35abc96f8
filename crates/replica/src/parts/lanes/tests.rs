//! Lanes in front of a model of the log: first in, first out, with a fixed delay and a limited rate.

use kuberaft_types::internal::Random;

use super::*;

const MIB: usize = 1 << 20;

/// Clients of one source. Each sends its next write when the previous one is applied.
#[derive(Clone, Copy)]
struct Clients {
    count: usize,
    bytes: usize,
}

#[derive(Clone, Copy, Default, Debug)]
struct Served {
    bytes: usize,
    longest_micros: u64,
}

fn write(id: u64, bytes: usize, deadline: u64) -> Proposal {
    static ZEROS: [u8; MIB] = [0; MIB];
    Proposal { id: ProposalId(id), command: ZEROS[..bytes].into(), deadline: Instant(deadline) }
}

/// Runs four seconds against a log that applies 40 bytes of cost per microsecond. Returns what each source got in the last two.
fn run(delay_micros: u64, sources: &[Clients]) -> Vec<Served> {
    let mut lanes = Lanes::new(LaneLimits::default(), usize::MAX);
    let (mut log, mut free_at, mut now) = (VecDeque::new(), 0, Instant(1));
    let mut served = vec![Served::default(); sources.len()];
    let mut ready: Vec<usize> = (0..sources.len()).flat_map(|at| vec![at; sources[at].count]).collect();
    while now.0 < 4_000_000 {
        let mut append = |proposal: Proposal, ticket: Ticket| {
            free_at = free_at.max(now.0) + ticket.cost as u64 / 40;
            log.push_back((Instant(free_at + delay_micros), proposal, ticket));
        };
        for at in ready.drain(..) {
            let proposal = write(at as u64, sources[at].bytes, u64::MAX);
            if let Arrival::Admitted(proposal, ticket) =
                lanes.arrive(now, WriteSource::Client(at as u64), proposal)
            {
                append(proposal, ticket);
            }
        }
        lanes.admit(now, append);
        let (done_at, proposal, ticket) = log.pop_front().unwrap();
        let at = usize::try_from(proposal.id.0).unwrap();
        now = done_at;
        if now.0 > 2_000_000 {
            served[at].bytes += proposal.command.len();
            served[at].longest_micros = served[at].longest_micros.max(now.0 - ticket.arrived_at.0);
        }
        lanes.finish(now, &[ticket], true);
        ready.push(at);
    }
    served
}

/// Runs eight seconds against a log with group commit: a flush takes all that waits, for `flush_micros`, give or take half of
/// it, plus 10 µs for each write. Returns each source's writes per second and mean latency in µs, from the second half.
fn run_in_batches(limits: LaneLimits, flush_micros: u64, clients: &[usize]) -> Vec<(u64, u64)> {
    let (mut lanes, mut random, mut now) = (Lanes::new(limits, usize::MAX), Random::from_seed(1), Instant(1));
    let mut ready: Vec<usize> = (0..clients.len()).flat_map(|at| vec![at; clients[at]]).collect();
    let mut served = vec![(0, 0); clients.len()];
    while now.0 < 8_000_000 {
        let mut batch = Vec::new();
        for at in ready.drain(..) {
            let arrival = lanes.arrive(now, WriteSource::Client(at as u64), write(0, 128, u64::MAX));
            if let Arrival::Admitted(_, ticket) = arrival {
                batch.push(ticket);
            }
        }
        lanes.admit(now, |_, ticket| batch.push(ticket));
        now.0 += flush_micros / 2 + random.below(flush_micros) + 10 * batch.len() as u64;
        // Apply takes a large batch in several jobs.
        batch.chunks(4).for_each(|job| lanes.finish(now, job, true));
        for ticket in batch {
            let at = usize::try_from(ticket.source).unwrap();
            if now.0 > 4_000_000 {
                served[at] = (served[at].0 + 1, served[at].1 + now.0 - ticket.arrived_at.0);
            }
            ready.push(at);
        }
    }
    served.into_iter().map(|(count, micros)| (count / 4, micros / count)).collect()
}

#[test]
fn a_batch_that_fills_the_window_does_not_keep_it_wide() {
    for (flush_micros, clients) in [(300, 1), (300, 16), (300, 64), (2_000, 1), (2_000, 16), (2_000, 64)] {
        let alone = run_in_batches(LaneLimits::default(), flush_micros, &[clients]);
        let shared = run_in_batches(LaneLimits::default(), flush_micros, &[1_000, clients]);
        assert!(
            shared[1].1 < alone[0].1 * 5 / 2,
            "{flush_micros} µs, {clients} clients: {alone:?} {shared:?}"
        );
    }
}

#[test]
fn a_busy_source_gets_its_slack_on_a_slow_disk_with_jitter() {
    // The log could take 66,000 writes a second, with all clients in each batch.
    for (slack_percent, writes_per_second) in [(100, 20_000), (300, 50_000)] {
        let served =
            run_in_batches(LaneLimits { slack_percent, ..LaneLimits::default() }, 5_000, &[1_000, 1]);
        assert!(served[1].1 < 5_000 * u64::from(100 + slack_percent) / 100, "{slack_percent} %: {served:?}");
        assert!(served[0].0 > writes_per_second, "{slack_percent} %: {served:?}");
    }
}

/// One turn at `micros`: so many writes arrive from each source. Returns all that are admitted.
fn turn(lanes: &mut Lanes, micros: u64, arrivals: &[usize]) -> Vec<Ticket> {
    let mut tickets = Vec::new();
    for source in (0..).zip(arrivals).flat_map(|(source, count)| vec![source; *count]) {
        let arrival = lanes.arrive(Instant(micros), WriteSource::Client(source), write(0, 128, u64::MAX));
        if let Arrival::Admitted(_, ticket) = arrival {
            tickets.push(ticket);
        }
    }
    lanes.admit(Instant(micros), |_, ticket| tickets.push(ticket));
    tickets
}

#[test]
fn busy_writes_join_the_batches_of_a_light_source_and_resume_when_it_stays_away() {
    // The wait is in proportion to the latency of a batch, up to a limit.
    for (latency, wait) in [(1_000, 4_500), (5_000, 10_000)] {
        let mut lanes = Lanes::new(LaneLimits::default(), usize::MAX);
        let first = turn(&mut lanes, 0, &[1, 1_000]);
        lanes.finish(Instant(latency), &first, true);
        let mut now = latency;
        for _ in 0..2 {
            let batch = turn(&mut lanes, now, &[1]);
            assert!(batch.len() > 3 && batch[0].source == 0, "{batch:?}");
            assert_eq!(lanes.resumes_at(), Some(Instant(now + wait)));
            lanes.finish(Instant(now + latency), &batch, true);
            assert!(turn(&mut lanes, now + latency, &[0, 5]).is_empty());
            now += wait - 1;
        }
        assert!(turn(&mut lanes, now, &[]).is_empty());
        assert!(!turn(&mut lanes, now + 1, &[]).is_empty());
        assert_eq!(lanes.resumes_at(), None);
    }
}

#[test]
fn two_busy_sources_keep_the_log_busy() {
    let served = run_in_batches(LaneLimits::default(), 300, &[2_000, 1_000]);
    assert!(served[0].0 + served[1].0 > 85_000 && served[0].0.abs_diff(served[1].0) < 5_000, "{served:?}");
}

#[test]
fn a_small_write_waits_for_the_slack_and_not_for_all_bulk_writes() {
    let served = run(1_000, &[Clients { count: 64, bytes: MIB }, Clients { count: 4, bytes: 128 }]);
    assert!(served[0].longest_micros > 1_500_000, "{served:?}");
    assert!(served[1].longest_micros < 200_000, "{served:?}");
    assert!(served[0].bytes > 75_000_000, "the log stays busy: {served:?}");
}

#[test]
fn a_light_source_does_not_queue_behind_a_thousand_busy_clients() {
    let light = Clients { count: 8, bytes: 128 };
    let (alone, shared) = (run(1_000, &[light]), run(1_000, &[light, Clients { count: 1_000, bytes: 128 }]));
    assert!(shared[0].longest_micros < 3 * alone[0].longest_micros, "{alone:?} {shared:?}");
    assert!(shared[0].bytes + shared[1].bytes > 8_500_000, "the log stays busy: {shared:?}");
}

#[test]
fn a_source_of_the_largest_small_writes_keeps_the_log_busy_next_to_a_light_one() {
    let served =
        run(10_000, &[Clients { count: 200, bytes: SMALL_REQUEST_BYTES }, Clients { count: 4, bytes: 128 }]);
    assert!(served[0].bytes > 60_000_000 && served[1].longest_micros < 30_000, "{served:?}");
}

#[test]
fn sources_get_equal_bytes_whatever_their_numbers_of_clients_and_their_sizes() {
    let served = run(1_000, &[Clients { count: 200, bytes: MIB }, Clients { count: 100, bytes: MIB / 16 }]);
    assert!(served[0].bytes.abs_diff(served[1].bytes) < served[0].bytes / 8, "{served:?}");
}

#[test]
fn windows_grow_to_fill_a_link_between_regions() {
    let small = run(100_000, &[Clients { count: 4_000, bytes: 128 }; 2]);
    assert!(small[0].bytes + small[1].bytes > 8_000_000, "{small:?}");
    let bulk = run(200_000, &[Clients { count: 64, bytes: MIB }]);
    assert!(bulk[0].bytes > 70_000_000, "{bulk:?}");
}

#[test]
fn a_full_lane_refuses_the_source_that_filled_it_and_no_other_lane() {
    let mut lanes = Lanes::new(LaneLimits::default(), 4 * MIB);
    let mut arrive = |source, bytes| match lanes.arrive(Instant(1), source, write(1, bytes, 9)) {
        Arrival::Admitted(..) => 'a',
        Arrival::Queued => 'q',
        Arrival::Refused => 'r',
    };
    assert_eq!((0..5).map(|_| arrive(WriteSource::Client(1), MIB)).collect::<String>(), "aaqqr");
    assert_eq!((2..5).map(|source| arrive(WriteSource::Client(source), MIB)).collect::<String>(), "qqr");
    assert_eq!([arrive(WriteSource::Client(1), 100), arrive(WriteSource::System, MIB)], ['a', 'a']);
}

#[test]
fn every_write_is_admitted_or_expires_exactly_once_and_no_room_is_lost() {
    for seed in 0..100 {
        let mut random = Random::from_seed(seed);
        let limits = LaneLimits {
            small_bytes_max: 50,
            overhead_bytes: 5,
            allowance_bytes: 60,
            bulk_window_bytes_min: 200,
            slack_percent: 100,
        };
        let (mut lanes, mut tickets, mut open) = (Lanes::new(limits, 2_000), Vec::new(), BTreeSet::new());
        let mut now = Instant(0);
        for id in 0..1_000 {
            now.0 += random.below(2_000);
            let proposal = write(id, random.index(150), now.0 + random.below(100_000));
            match lanes.arrive(now, WriteSource::Client(random.below(4)), proposal) {
                Arrival::Admitted(_, ticket) => tickets.push(ticket),
                Arrival::Queued => assert!(open.insert(id)),
                Arrival::Refused => {}
            }
            if random.chance(600) && !tickets.is_empty() {
                lanes.finish(now, &[tickets.swap_remove(random.index(tickets.len()))], random.chance(900));
            }
            while let Some(id) = lanes.take_expired(now) {
                assert!(open.remove(&id.0), "seed {seed}");
            }
            lanes.admit(now, |proposal, ticket| {
                assert!(open.remove(&proposal.id.0) && proposal.deadline > now, "seed {seed}");
                tickets.push(ticket);
            });
            assert_eq!(lanes.len(), open.len());
            let resumes = lanes.resumes_at().is_some_and(|at| now < at && at <= now.after(ANTICIPATION_MAX));
            assert!(
                open.is_empty() || !tickets.is_empty() || resumes,
                "writes wait for nothing, seed {seed}"
            );
        }
        while lanes.take_expired(Instant(u64::MAX)).is_some() {}
        lanes.finish(now, &tickets, true);
        lanes.assert_idle();
    }
}
