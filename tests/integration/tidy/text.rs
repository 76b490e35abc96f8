//! Rules on the text of the source files.

use std::fs;
use std::path::Path;

/// Words that only some files may have. A file is selected by a part of its path.
struct Rule {
    reason: &'static str,
    words: &'static [&'static str],
    within: &'static [&'static str],
    except: &'static [&'static str],
    applies_to_tests: bool,
}

const RULES: &[Rule] = &[
    Rule {
        reason: "`api`, `service` and `k8s` reach a replica only through the handle of `driver`",
        words: &[
            "Inbox",
            "RunningReplica",
            "driver::start",
            "kuberaft_raft",
            "kuberaft_replica",
            "replica::",
            "start_on_disk",
            "storage::",
            "transport::",
        ],
        within: &["crates/node/src/api/", "crates/node/src/service/", "crates/server/src/k8s/"],
        except: &[],
        applies_to_tests: false,
    },
    Rule {
        reason: "the lower layers of `node` do not know the upper ones",
        words: &["api::", "service::"],
        within: &[
            "crates/node/src/credentials/",
            "crates/node/src/ledger/",
            "crates/node/src/request_error.rs",
            "crates/node/src/settings.rs",
        ],
        except: &[],
        applies_to_tests: false,
    },
    Rule {
        reason: "`service` does not know the protocols",
        words: &["api::", "axum", "hyper", "prost", "tonic"],
        within: &["crates/node/src/service/"],
        except: &[],
        applies_to_tests: false,
    },
    Rule {
        reason: "bugs are planted only in `rules`",
        words: &["Plant", "plant", "planted"],
        within: &["crates/core/src/kv/", "crates/raft/src/", "crates/replica/src/storage/"],
        except: &["/rules/"],
        applies_to_tests: false,
    },
    Rule {
        reason: "only `Raft::step` changes a node from outside: add an `Input`",
        words: &["mut Raft"],
        within: &["crates/raft/src/"],
        except: &[],
        applies_to_tests: false,
    },
    Rule {
        reason: "commands are opaque to Raft: ask the `CommandFormat`",
        words: &["internal::command_bytes", "size_bytes()", "Entry::size_bytes", ".load()"],
        within: &["crates/raft/src/"],
        except: &["/product/commands.rs"],
        applies_to_tests: false,
    },
    Rule {
        reason: "supervision sleeps in one place: give the supervisor a timer",
        words: &["interval(", "sleep", "sleep_until"],
        within: &[
            "crates/core/src/",
            "crates/raft/src/",
            "crates/server/src/lifecycle/",
            "/service/health/findings.rs",
            "/service/oversight.rs",
        ],
        except: &[
            "/lifecycle/supervising/mod.rs",
            // No replica runs yet, or it is about to stop.
            "/lifecycle/data.rs",
            "/lifecycle/hand_over.rs",
            "/lifecycle/overtaken.rs",
            "/lifecycle/repair/",
            "/lifecycle/seeding.rs",
            "/lifecycle/serving.rs",
            // These announce and apply what others have decided.
            "/lifecycle/access.rs",
            "/lifecycle/kubernetes/",
            "/lifecycle/ready.rs",
        ],
        applies_to_tests: false,
    },
    Rule {
        reason: "the simulator runs the supervisor, and has no wiring of its own",
        words: &["BulletinBoard", "HealthMonitor", "MonitorInput", "RepairTime", "Sacrifice"],
        within: &["crates/sim/"],
        except: &[],
        applies_to_tests: true,
    },
    Rule {
        reason: "the simulator only measures its disks: give `DiskPolicy` a `DiskMeasurement`",
        words: &[
            "DiskBudget",
            "DiskClaims",
            "DiskFacts",
            "Event::SpaceFreed",
            "Event::SpaceLow",
            "Input::Disk",
            "SpaceChange",
        ],
        within: &["crates/sim/"],
        except: &[],
        applies_to_tests: true,
    },
    Rule {
        reason: "only `backup` knows bbolt's format",
        words: &["0xED0C_DAED", "0xed0c_daed", "0xed0c_daed_u32", "BOLT_MAGIC", "bolt::", "mod bolt"],
        within: &[".rs"],
        // A node recognizes etcd's file in its data directory by the magic number alone.
        except: &["crates/backup/", "/data_dir/foreign.rs", "crates/replica/src/storage/mod.rs"],
        applies_to_tests: false,
    },
    Rule {
        reason: "CONTRIBUTING.md lists the files that may have `unsafe`",
        words: &["unsafe_code"],
        within: &[".rs"],
        except: &[
            "/allocator.rs",
            "/power_loss/hooks.rs",
            "/sync_file_range.rs",
            "/tcp_socket.rs",
            "/time_slice.rs",
        ],
        applies_to_tests: true,
    },
    Rule {
        reason: "simulated nodes share a process, so state is passed in",
        words: &["pub static", "pub(crate) static", "pub(super) static", "\nstatic", "thread_local"],
        within: &[".rs"],
        except: &[
            "/allocator.rs",
            "/cli/progress.rs",
            // Scratch memory of the library, on which no result depends.
            "/values/compression.rs",
            "/logging/filter.rs",
            // A process has one resolver. The simulator connects to nothing.
            "/client/src/resolver.rs",
            // Constant tables, which the TLS library wants for the life of the process.
            "/tls/signatures.rs",
            "/connection/authority.rs",
            "/storage/files.rs",
            "/sync_file_range.rs",
        ],
        applies_to_tests: false,
    },
    Rule {
        reason: "no code is kept for old programs: change the callers, and give the step in the changelog",
        words: &["mod compat", "#[deprecated"],
        within: &[".rs"],
        except: &[],
        applies_to_tests: true,
    },
    Rule {
        reason: "only a published library hides items from its users",
        words: &["mod internal", "doc(hidden)"],
        within: &["crates/"],
        except: &["crates/client/", "crates/raft/", "crates/types/"],
        applies_to_tests: true,
    },
    Rule {
        reason: "Raft's own defaults know nothing of the store: use `consensus::raft_settings`",
        words: &["Settings::default()"],
        within: &["crates/replica/", "crates/runtime/", "crates/sim/"],
        except: &[],
        applies_to_tests: true,
    },
    Rule {
        reason: "`paper` reaches the product only through `product/hooks.rs`",
        words: &["product."],
        within: &["crates/raft/src/paper/"],
        except: &[],
        applies_to_tests: false,
    },
    Rule {
        reason: "a process is ended by its id, because a name can match somebody else's",
        words: &["killall", "pkill"],
        within: &[""],
        except: &[],
        applies_to_tests: true,
    },
];

/// Where a member decides, and the files in there that only show what they read. One parses a number, and one words a diagnosis.
const DECIDING: &[&str] = &[
    "crates/core/src/",
    "crates/raft/src/",
    "crates/runtime/src/",
    "crates/node/src/service/",
    "crates/server/src/",
];
const SHOWING: &[&str] =
    &["/driver/handle/calls.rs", "/load.rs", "/membership/workload.rs", "/transport/dial.rs"];

/// Returns the files below `folder` that are text, with their paths from the root.
fn read(folder: &str) -> Vec<(String, String)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        let path = format!("{folder}/{name}");
        if !entry.file_type().unwrap().is_dir() {
            files.extend(fs::read_to_string(entry.path()).map(|text| (path, text)));
        } else if !["node_modules", "target", "tidy"].contains(&&*name) {
            files.extend(read(&path));
        }
    }
    files
}

/// Returns whether `line` has `word`, other than as a part of a longer name. A line break stands for the start of the line.
fn mentions(line: &str, word: &str) -> bool {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let line = format!("\n{line}");
    line.match_indices(word).any(|(at, _)| {
        let continues = word.ends_with(is_name) && line[at + word.len()..].starts_with(is_name);
        !continues && !line[..at].ends_with(is_name)
    })
}

/// Returns how many of the first lines are the product's. Inline tests come last in a file, which clippy checks.
fn product_lines(path: &str, lines: &[&str]) -> usize {
    if ["tests/", "/tests.rs", "/testing", "/fuzzing"].iter().any(|part| path.contains(part)) {
        return 0;
    }
    let starts_tests =
        |pair: &[&str]| pair[0] == "#[cfg(test)]" && mentions(pair[1], "mod") && pair[1].ends_with('{');
    lines.windows(2).position(starts_tests).unwrap_or(lines.len())
}

/// Metrics and sentences are outputs: a series may be dropped or reset, and a sentence reworded.
fn decision_violation(path: &str, lines: &[&str], at: usize) -> Option<&'static str> {
    let is_in = |parts: &[&str]| parts.iter().any(|part| path.contains(part));
    if !is_in(DECIDING) || is_in(SHOWING) {
        return None;
    }
    // rustfmt breaks a long chain before each dot.
    let first = (0..=at).rev().find(|line| !lines[*line].starts_with('.')).unwrap_or(at);
    let chain = lines[first..=at].concat();
    let is_metric = |before: &str| {
        let receiver =
            before.rsplit([' ', '!', '{']).flat_map(|word| word.rsplit(".set(")).next().unwrap_or_default();
        ["metrics.", "gauge", "counter"].iter().any(|word| receiver.contains(word))
    };
    let reads = |getter: &&str| {
        lines[at].contains(*getter) && chain.match_indices(*getter).any(|(end, _)| is_metric(&chain[..end]))
    };
    let is_compared = |text: &&str| {
        [" ==", " !=", ".contains(", ".starts_with("]
            .iter()
            .any(|test| lines[at].contains(&format!("{text}{test}")))
            || lines[at]
                .split_once("== ")
                .is_some_and(|(_, right)| right.split(' ').next().is_some_and(|right| right.contains(*text)))
    };
    if [".get()", ".get_sample_"].iter().any(reads) {
        Some("no decision reads a metric")
    } else {
        [".to_string()", ".message()", ".summary", ".detail"]
            .iter()
            .any(is_compared)
            .then_some("no decision compares a sentence")
    }
}

fn violations(path: &str, text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let is_rust = Path::new(path).extension().is_some_and(|extension| extension == "rs");
    let product_lines = if is_rust { product_lines(path, &lines) } else { 0 };
    let is_in = |parts: &[&str]| parts.iter().any(|part| path.contains(part));
    let rules: Vec<&Rule> = RULES.iter().filter(|rule| is_in(rule.within) && !is_in(rule.except)).collect();
    let mut found = Vec::new();
    if is_rust && path.contains("src/") && !text.starts_with("//!") {
        found.push(format!("{path}:1: a module starts with `//!` and its purpose"));
    }
    for (at, line) in lines.iter().enumerate().filter(|(_, line)| !line.starts_with("//")) {
        let is_product = at < product_lines;
        let broken = rules
            .iter()
            .filter(|rule| is_product || rule.applies_to_tests)
            .filter(|rule| rule.words.iter().any(|word| line.contains(word.trim()) && mentions(line, word)));
        let decision = is_product.then(|| decision_violation(path, &lines, at)).flatten();
        found.extend(
            broken
                .map(|rule| rule.reason)
                .chain(decision)
                .map(|reason| format!("{path}:{}: {reason}", at + 1)),
        );
    }
    found
}

#[test]
fn the_source_follows_the_rules() {
    let files: Vec<_> =
        ["bench", "crates", "scripts", "src", "tests", "ui"].into_iter().flat_map(read).collect();
    // A move must not switch a rule off.
    for part in
        RULES.iter().flat_map(|rule| rule.within.iter().chain(rule.except)).chain(DECIDING).chain(SHOWING)
    {
        assert!(files.iter().any(|(path, _)| path.contains(part)), "no path has `{part}`");
    }
    let found: Vec<String> = files.iter().flat_map(|(path, text)| violations(path, text)).collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn each_rule_tells_a_bad_snippet_from_a_good_one() {
    for (path, bad, good) in [
        (
            "crates/node/src/api/a.rs",
            "use kuberaft_raft::Raft;",
            "use kuberaft_core::kv; \n// kuberaft_raft::Raft",
        ),
        ("crates/node/src/service/a.rs", "use crate::driver::Inbox;", "use crate::driver::Handle;"),
        ("crates/node/src/service/a.rs", "use tonic::Code;", "#[cfg(test)]\nmod tests {\nuse tonic::Code;"),
        ("crates/node/src/credentials/a.rs", "crate::service::f();", "peer_service::f();"),
        ("crates/raft/src/a.rs", "if plant::is_on() {}", "transplant();"),
        ("crates/raft/src/a.rs", "pub fn set_disk(raft: &mut Raft) {}", "pub fn before_log(raft: &Raft) {}"),
        ("crates/raft/src/a.rs", "bytes += entry.size_bytes();", "bytes += commands.entry_bytes(entry);"),
        ("crates/server/src/lifecycle/a.rs", "sleep(SECOND).await;", "timeout(SECOND, work).await;"),
        ("crates/sim/src/a.rs", "HealthMonitor::new(now)", "Supervisor::new(now)"),
        (
            "crates/sim/src/a.rs",
            "DiskFacts { reserve, ..known }",
            "policy.judge(DiskMeasurement { free_bytes })",
        ),
        ("crates/sim/src/a.rs", "process.done(Event::SpaceLow);", "Observation::SpaceLow => {}"),
        ("crates/server/src/a.rs", "if self.metrics\n.keys\n.get() > 0 {}", "metrics.keys.set(cell.get());"),
        ("crates/server/src/a.rs", "why == Guard::Busy.to_string();", "why == Guard::Busy;"),
        ("crates/runtime/src/a.rs", "status.message() == STARTING", "status.code() == STARTING"),
        ("src/cli/a.rs", "magic == 0xed0c_daed", "\"there is no bbolt database\""),
        ("crates/sim/tests/a.rs", "#![allow(unsafe_code)]", "#![allow(dead_code)]"),
        ("crates/sim/src/a.rs", "    static A: u8 = 0;", "const A: &'static str = \"a static list\";"),
        ("tests/e2e/run", "pkill kuberaft", "kill $pid"),
        ("crates/core/src/lib.rs", "mod compat;", "mod compaction;"),
        ("crates/core/src/lib.rs", "pub mod internal {", "pub mod interval {"),
        ("crates/sim/src/a.rs", "let raft = Settings::default();", "let own = DriverSettings::default();"),
        ("crates/raft/src/paper/a.rs", "self.node().product.skipped += 1;", "self.on_election_timer(now);"),
    ] {
        assert_eq!(violations(path, &format!("//! A.\n{bad}")).len(), 1, "{bad}");
        assert_eq!(violations(path, &format!("//! A.\n{good}")), [""; 0], "{good}");
    }
    assert_eq!(violations("src/cli/a.rs", "fn f() {}").len(), 1);
}
