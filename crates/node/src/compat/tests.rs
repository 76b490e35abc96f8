//! A denial reaches a released program as it always did.

use std::time::Duration;

use tokio::time::Instant;
use tonic::{Code, Status};

use super::ServiceError;
use crate::client::wire::Problem;
use crate::driver::MemoryReplica;
use crate::kv::access::{AccessChange, AccessError};
use crate::kv::{Submission, Work};
use crate::service::{ErrorCode, RequestError, Service, ServiceSettings};

#[tokio::test]
async fn a_denial_is_a_revision_at_the_handle_and_a_sentence_at_the_service() {
    let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
    service.start_on(&replica);
    let timeout = Duration::from_mins(1);
    let enable =
        Submission { principal: None, shown: Vec::new(), work: Work::Access(AccessChange::Enable) }.encode();

    let answer = service.replica().unwrap().propose(enable.clone(), timeout).await.unwrap();
    assert_eq!(AccessError::of(&answer), Some(AccessError::NoRootUser));

    let error = service.propose(enable, Instant::now() + timeout).await.unwrap_err();
    assert_eq!(error, ServiceError::new(ErrorCode::Invalid, "add the user `root` first"));
    assert_eq!(error.refusal(), Some(AccessError::NoRootUser));
    let status = Status::from(error);
    assert_eq!(
        (status.code(), status.message()),
        (Code::FailedPrecondition, "etcdserver: root user does not exist")
    );
}

#[test]
fn each_denial_is_recognized_by_its_text_and_gets_the_response_of_the_product() {
    for &refusal in AccessError::ALL {
        let (old, new) = (ServiceError::from(refusal), RequestError::from(refusal));
        assert_eq!(old.refusal(), Some(refusal));
        assert_eq!(Problem::from(old.clone()), Problem { reason: None, ..new.clone().into() });
        let (old, new) = (Status::from(old), Status::from(new));
        assert_eq!((old.code(), old.message()), (new.code(), new.message()));
    }
}
