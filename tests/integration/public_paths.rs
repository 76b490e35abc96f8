//! Every public path of commit `c044eec` still compiles. Programs depend on them, so never remove one.
#![expect(unused_imports, reason = "the test is that they resolve")]

const _: () = {
    use kuberaft::api::http::{
        Access, AllowedHost, AllowedHostError, HttpSettings, Scenarios, own_reports, serve,
    };
};
const _: () = {
    use kuberaft::bench::{
        BenchError, BenchOperation, BenchProgress, BenchReport, BenchSettings, Protocol, WatchSettings,
        WatchedKeys, run,
    };
};
const _: () = {
    use kuberaft::chaos::{
        ChaosError, Connecting, Duplex, FinalReport, Load, LoadSettings, Names, NamesError, PodNames, Reach,
        RoundReport, Stream, dial, table,
    };
};
const _: () = {
    use kuberaft::cli::run;
};
const _: () = {
    use kuberaft::client::{
        Answered, ChangeResult, Client, ClientError, ClientRequest, ClusterClient, Consistency, Endpoint,
        GetResult, KeyWatch, LeaderReport, Listing, LockObserver, LockTicket, MemberChange, MemberDetail,
        MemberReport, MemberToAdd, MembersReport, Problem, PutResult, StatusReport, WriteOutcome,
        delete_request, get_request, get_text_request, named, parse_delete, parse_get, parse_put,
        put_request, set_text_request, status_request,
    };
};
const _: () = {
    use kuberaft::client::wire::{
        AlarmEntry, AlarmsReport, ChangeEntry, ChangeResult, CompactReport, CompactRequest, CompareRequest,
        Consistency, DeleteRequest, DeletedReport, GetRequest, IDEMPOTENCY_KEY, KV_PREFIX, KeyEntry, KeyPage,
        LEASES_PREFIX, LeaderReport, LeaseEntry, LeaseRequest, LeasesReport, LogLevel, MEMBERS_PREFIX,
        MemberDetail, MemberReport, MemberToAdd, MembersReport, OpReport, OpRequest, Operand, Problem,
        PutRequest, RelationName, StatusReport, TTL_SECONDS_MAX, TargetName, Text, TransferTo, TxnReport,
        TxnRequest, WatchEvent, WriteOutcome, X_CREATE_REVISION, X_REVISION, X_VERSION,
    };
};
const _: () = {
    use kuberaft::config::{
        Admit, ClientSettings, ClusterError, Config, ConfigError, Discovery, Flags, InitialCluster, Join,
        Limits, ListedPeer, LogFormat, LogSettings, MEMBERS_MAX, PeerTlsFlags, Size, Span, UnitError,
    };
};
const _: () = {
    use kuberaft::driver::{
        AdminRefusal, Change, Configuration, DriverSettings, Entry, EventStream, Events, FreeBytes, Handle,
        Inbox, LogPage, Member, NewMember, NextEvent, Observation, Observed, OnConfiguration, Outlets,
        Payload, PeerStatus, Refusal, RefusalReason, Replica, ReplicaFailure, ReplicaStatus, RoleName,
        RunningReplica, Sample, SampleStream, Save, Send, SendSnapshot, StoreGuard, StoreSummary,
        WriteOutcome, now, start, unix_ms,
    };
};
const _: () = {
    use kuberaft::etcd::DESCRIPTORS;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::{
        AlarmMember, AlarmRequest, AlarmResponse, AlarmType, AuthStatusRequest, AuthStatusResponse,
        AuthenticateRequest, AuthenticateResponse, CompactionRequest, CompactionResponse, Compare,
        DefragmentRequest, DefragmentResponse, DeleteRangeRequest, DeleteRangeResponse, DowngradeInfo,
        HashKvRequest, HashKvResponse, HashRequest, HashResponse, LeaseGrantRequest, LeaseGrantResponse,
        LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse,
        LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
        LeaseTimeToLiveResponse, Member, MemberAddRequest, MemberAddResponse, MemberListRequest,
        MemberListResponse, MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest,
        MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse, MoveLeaderRequest,
        MoveLeaderResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, RangeStreamResponse,
        RequestOp, ResponseHeader, ResponseOp, SnapshotRequest, SnapshotResponse, StatusRequest,
        StatusResponse, TxnRequest, TxnResponse, WatchCancelRequest, WatchCreateRequest,
        WatchProgressRequest, WatchRequest, WatchResponse,
    };
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::alarm_request::AlarmAction;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::auth_client::AuthClient;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::auth_server::{Auth, AuthServer, SERVICE_NAME};
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::cluster_client::ClusterClient;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::cluster_server::{Cluster, ClusterServer, SERVICE_NAME};
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::kv_client::KvClient;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::kv_server::{Kv, KvServer, SERVICE_NAME};
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::lease_client::LeaseClient;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::lease_server::{Lease, LeaseServer, SERVICE_NAME};
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::maintenance_server::{Maintenance, MaintenanceServer, SERVICE_NAME};
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::request_op::Request;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::response_op::Response;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::watch_client::WatchClient;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::watch_create_request::FilterType;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::watch_request::RequestUnion;
};
const _: () = {
    use kuberaft::etcd::etcdserverpb::watch_server::{SERVICE_NAME, Watch, WatchServer};
};
const _: () = {
    use kuberaft::etcd::leasepb::Lease;
};
const _: () = {
    use kuberaft::etcd::mvccpb::{Event, KeyValue};
};
const _: () = {
    use kuberaft::etcd::mvccpb::event::EventType;
};
const _: () = {
    use kuberaft::etcd::v3electionpb::{
        CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
        ProclaimResponse, ResignRequest, ResignResponse,
    };
};
const _: () = {
    use kuberaft::etcd::v3electionpb::election_client::ElectionClient;
};
const _: () = {
    use kuberaft::etcd::v3electionpb::election_server::{Election, ElectionServer, SERVICE_NAME};
};
const _: () = {
    use kuberaft::etcd::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
};
const _: () = {
    use kuberaft::etcd::v3lockpb::lock_client::LockClient;
};
const _: () = {
    use kuberaft::etcd::v3lockpb::lock_server::{Lock, LockServer, SERVICE_NAME};
};
#[cfg(feature = "fuzzing")]
const _: () = {
    use kuberaft::fuzzing::{FuzzTarget, TARGETS, run, samples};
};
const _: () = {
    use kuberaft::k8s::{
        Admin, Announcement, Announcer, Controller, Deletion, Finding, Kube, KubeError, LatchMap,
        ObservedPod, ObservedStatefulSet, PodAddresses, PodSettings, Publisher, RolloutProgress,
        StatefulSetRollout,
    };
};
const _: () = {
    use kuberaft::kv::{
        Action, Answer, Command, CommandError, Compare, CompareTarget, Condition, Delivery, Filter,
        IdempotencyKey, IdempotencyKeyError, Keys, KnownLeader, Lease, LeaseRecord, LeaseTimer, Model, Op,
        OpResult, Ops, QuotaRecord, RangeRequest, RangeResult, Record, RecordDigest, Relation, Remembered,
        RevisionError, Row, RowChange, ShapeError, Sort, SortBy, Store, StoreRules, Txn, TxnError, TxnLimits,
        TxnResult, View, WatchHub, WatcherId,
    };
};
const _: () = {
    use kuberaft::linearizability::{Call, CallOutcome, Operation, Reason, Returned, Violation, check};
};
const _: () = {
    use kuberaft::logging::{
        FilterError, FilterSettings, Lines, filter, follow_filter, log_panics, parse_filter, set_filter,
    };
};
const _: () = {
    use kuberaft::membership::{
        AdminError, AdminFuture, AdminOutcome, AdminReason, AdminRequest, Administrator, Admission, Astray,
        Bootstrap, BootstrapInput, BootstrapRecord, BootstrapStep, ClusterView, ContactRefused, Entrance,
        Formed, HelloAnswer, InitialCluster, InitialClusterError, InitialMember, Intent, Invitation,
        JoinOrigin, JoinPolicy, JoinStep, Local, MemberHealth, NewMemberError, Permission, Pod, PodCheck,
        Reconciliation, Refounding, RefoundingSource, Removal, RemovedBy, Reservation, Round, SenderStep,
        Standing, ToLeader, WasRemoved, Workload, astray, check_new_member, check_peer_addr, forgotten_by,
        founding_record, is_done, is_majority_on_one_node, on_join, on_join_without_leader, on_sender,
        proven_removal, reconcile, refound, removed_by, revision_after_refounding, silent_before_replaced,
        stranded,
    };
};
const _: () = {
    use kuberaft::membership::latch::{Latch, Wake, permits, unusable, wake};
};
const _: () = {
    use kuberaft::membership::rollout::{RolloutStep, next};
};
const _: () = {
    use kuberaft::metrics::{Histogram, IntCounter, IntCounterVec, IntGauge, Metrics};
};
const _: () = {
    use kuberaft::plant::{Plant, Planted};
};
const _: () = {
    use kuberaft::raft::{
        AdminRefusal, Append, AppendEntries, ApplyInput, Change, Committed, Configuration, Effect, Entry,
        EntryKind, Event, FEATURE_LEVEL, ForwardAnswer, HaltReason, HardState, IndexedConfigurations,
        LatestTerms, LogInput, MEMBERS_MAX, Member, Message, MessageSize, MessageSummary, NUMBER_MAX,
        NewMember, Observation, Payload, PayloadError, PeerStatus, Promise, Proposal, Raft, RecoveredState,
        Refusal, RefusalReason, RoleName, Rules, STATE_DIGESTS_MAX, Settings, SettingsError, Signal,
        Snapshot, Status, Unfit, VoteAnswer, VoteRequest, WriteOutcome,
    };
};
const _: () = {
    use kuberaft::recovery::{
        BackupReader, EtcdSnapshot, Majority, OtherMember, PeerPods, PeerSources, Presence, Recovery,
        RecoveryOutcome, RecoveryTarget, RefoundError, Restored, restore, survey,
    };
};
const _: () = {
    use kuberaft::replica::{
        Apply, ApplyError, ApplyOutput, Changes, Checkpointer, Core, CoreOutput, LogOutput, LogPage,
        ReplicaLog, RetentionSettings, SharedStore, StoreGuard, StoreSummary, Unappliable,
    };
};
const _: () = {
    use kuberaft::replica::admission::{MessageRefused, check, check_content, check_snapshot};
};
const _: () = {
    use kuberaft::replica::recovery::{
        Outdated, RecoveredReplica, RecoveryError, StoredReplica, Survivor, SurvivorError, recover, survivor,
    };
};
const _: () = {
    use kuberaft::replica::snapshot::{
        CHUNK_BYTES, CHUNK_BYTES_MAX, Chunk, Cut, Header, IncomingSnapshot, PendingLoads, Receive,
        ReceivedSnapshot, Receiving, SNAPSHOT_BYTES_MAX, Sending, Shelf, SnapshotOutcome, SnapshotRefused,
    };
};
const _: () = {
    use kuberaft::replica::snapshot::file::{About, FileError, Nowhere, Save, SnapshotReader, Totals};
};
const _: () = {
    use kuberaft::replica::turn::{
        ApplyJob, Completion, Core, CoreOutput, Credits, Dispatcher, End, Request, Task, Waiters,
    };
};
const _: () = {
    use kuberaft::scenario::{SCENARIOS, Scenario};
};
const _: () = {
    use kuberaft::scenario::story::{NodeState, Sent, Step, StepKind, Story};
};
const _: () = {
    use kuberaft::server::{ServerError, kept_secret, run};
};
const _: () = {
    use kuberaft::service::{
        AdminAccess, Administration, Alarm, Backup, Budget, Caller, ErrorCode, JoinRules, LEASE_SECONDS_MAX,
        ListenTo, MemberAddress, MemberLookup, MemberReports, Service, ServiceError, ServiceSettings, Share,
        TXN_OPS_MAX, Time, VerifyToken, Watch, WatchStream,
    };
};
const _: () = {
    use kuberaft::sim::clients::{ClientAnswer, ClientCall, Clients, Ending, Token};
};
const _: () = {
    use kuberaft::sim::cluster::{Cluster, InvariantViolation};
};
const _: () = {
    use kuberaft::sim::disk::{Crash, DiskTraits, SimDisk};
};
const _: () = {
    use kuberaft::sim::faults::{FaultKind, Faults};
};
const _: () = {
    use kuberaft::sim::hunt::{Hunt, hunt};
};
const _: () = {
    use kuberaft::sim::invariants::{Broken, CheckResult, Invariants, RestartState};
};
const _: () = {
    use kuberaft::sim::lies::{Bend, Lie, WireCodec};
};
const _: () = {
    use kuberaft::sim::mix::Mix;
};
const _: () = {
    use kuberaft::sim::network::{Fate, Network, NetworkTraits};
};
const _: () = {
    use kuberaft::sim::run::{RunFailure, RunOutcome, RunPlan, run, shrink};
};
const _: () = {
    use kuberaft::sim::setup::Setup;
};
const _: () = {
    use kuberaft::sim::trace::{DisplayMessage, Happening, Trace};
};
const _: () = {
    use kuberaft::sim::workload::ClientWorkload;
};
const _: () = {
    use kuberaft::storage::{
        AuditRecord, Ballast, BootstrapIntent, Cause, Checkpoint, Damage, DataDir, Fit, Identity, Lock,
        NewData, Opened, Place, PlaceMismatch, Remake, Staging, StateStore, StorageError, Tombstone,
        check_fit, claim_empty, is_empty, kept_aside, set_aside,
    };
};
const _: () = {
    use kuberaft::storage::data_dir::{
        AuditRecord, BootstrapIntent, Cause, DataDir, Identity, NewData, Opened, Place, Remake, Tombstone,
        claim_empty, is_empty, kept_aside, set_aside,
    };
};
const _: () = {
    use kuberaft::storage::descriptors::{are_used_up, wait_for};
};
const _: () = {
    use kuberaft::storage::files::{FREED_BYTES, File, Files, OsFiles};
};
const _: () = {
    use kuberaft::storage::inspect::{DataDirReport, log, verify};
};
const _: () = {
    use kuberaft::storage::space::{NoRoom, Space, SpaceChange, free_bytes};
};
const _: () = {
    use kuberaft::storage::state::{Checkpoint, LiveRecords, SledStaging, SledState, Staging, StateStore};
};
const _: () = {
    use kuberaft::storage::wal::{
        DamagedSegment, FlushStats, Inspected, LogRecord, Options, Owner, Pacer, Preparation, RecoveredLog,
        Rules, Scrub, SegmentRemoval, StoredEntry, TornTail, Wal, inspect,
    };
};
const _: () = {
    use kuberaft::supervision::{Beat, Spawned, TaskEnded, Tasks, ThreadMonitor};
};
const _: () = {
    use kuberaft::time_slice::{in_background, lengthen, restore, shorten};
};
const _: () = {
    use kuberaft::tls::{
        Acceptor, AdministratorIdentity, Administrators, ClientPortSettings, ConnectionSlot, Connector,
        ConnectorSettings, HANDSHAKE_TIMEOUT, HeldSecret, HostOf, IdentitySettings, Idle, LastActivity,
        Observe, PeerCertificate, PeerSecrets, PeerSettings, PeerSource, PeerTls, Port, Proof,
        SECRET_BYTES_MIN, SECRET_TEXT_MIN, SecretError, SecretSettings, SecretSource, Slots, TlsError,
        TlsSettings, Watched, Wire, explain, is_misunderstanding, refusal, use_ring, watch,
    };
};
const _: () = {
    use kuberaft::transport::{
        Asker, BootstrapError, BootstrapStore, ENTRY_BYTES_MAX, GRPC_BYTES_MAX, ITEMS_MAX, LocalReports,
        Malformed, MembershipProblem, MembershipQuery, MessageSink, Misplacement, Neighbours, OnLost,
        OnSnapshotEnd, PeerDirectory, PeerInfo, PeerService, Peers, PeersContext, ReplicaPort, Resolver,
        SendError, Silence, StillLeads, StoreError, Surroundings, SurroundingsFuture, TransportSettings,
        bootstrap, carried, serve, who_answers,
    };
};
const _: () = {
    use kuberaft::types::{
        Address, AddressError, ClusterId, Condition, Consistency, FeatureLevel, GroupId, IdempotencyKey,
        IdempotencyKeyError, IdentityError, Instant, IoId, LeaseId, LogIndex, LogPosition, LogTime, Name,
        NameError, NodeId, ProposalId, ReadId, RequestId, Revision, RowRevision, SMALL_REQUEST_BYTES,
        Session, StagedId, StateDigest, Term, WriteOutcome,
    };
};
