//! Imports the names that the rustdoc of the libraries' main modules lists.

mod client {
    use kuberaft_client::client::{
        Answered, ChangeResult, Client, ClientError, ClientRequest, ClusterClient, Consistency, Credentials,
        Endpoint, GetResult, KeyWatch, LeaderReport, Listing, LockObserver, LockTicket, MemberChange,
        MemberDetail, MemberReport, MemberToAdd, MembersReport, Problem, PutResult, StatusReport,
        WriteOutcome, delete_request, get_request, get_text_request, named, parse_delete, parse_get,
        parse_put, put_request, set_text_request, status_request,
    };
}

mod store {
    use kuberaft_client::store::{
        Cache, Change, Compare, Entry, Error, ErrorKind, Event, LockGuard, NumberOf, Observer, Op, OpResult,
        RangeRequest, Session, Snapshot, Status, StoreBuilder, Txn, TxnResponse, ValueOf, Watch,
        WatchRequest, create_revision, delete, delete_prefix, exists, get, get_prefix, missing, mod_revision,
        put, put_with_lease, value, version,
    };
}

mod tls {
    use kuberaft_client::tls::{
        Connector, ConnectorSettings, IdentitySettings, PeerCertificate, TlsError, Wire, is_misunderstanding,
        refusal, use_ring,
    };
}

mod raft {
    use kuberaft_raft::{
        AdminRefusal, Append, AppendEntries, ApplyInput, Change, Committed, Configuration, Effect, Entry,
        EntryKind, Event, ForwardAnswer, HaltReason, HardState, IndexedConfigurations, LatestTerms, LogInput,
        MEMBERS_MAX, Member, Message, MessageSize, MessageSummary, NUMBER_MAX, NewMember, Observation,
        Payload, PayloadError, PeerStatus, Promise, Proposal, Raft, RecoveredState, Refusal, RefusalReason,
        RoleName, Rules, STATE_DIGESTS_MAX, Settings, SettingsError, Signal, Snapshot, Status, Unfit,
        VoteAnswer, VoteRequest, WriteOutcome, types,
    };
}
