//! From a frame to messages for the core: all checks of what a stream carries.

use kuberaft_raft::Message;
use kuberaft_replica::parts::admission;
use kuberaft_types::{FeatureLevel, NodeId};
use tonic::Status;

use super::outbox::FRAME_MESSAGES_MAX;
use super::peers::Contact;
use super::senders::is_answered_to_removed;
use super::service::MessageSink;
use super::{convert, proto};

const BULLETIN_BYTES_MAX: usize = 32 << 10;

/// Checks a whole frame, then hands its messages on. `is_gone`: the cluster has removed the sender for good.
pub(super) fn deliver(
    frame: proto::Frame,
    route: &proto::Route,
    is_gone: bool,
    sink: &MessageSink,
    (contact, understood): (&Contact, FeatureLevel),
) -> Result<(), Status> {
    if frame.route.as_ref() != Some(route) {
        return Err(Status::invalid_argument(
            "a frame's route differs from that of the stream's first frame",
        ));
    }
    if frame.messages.len() > FRAME_MESSAGES_MAX {
        return Err(Status::invalid_argument("too many messages in one frame"));
    }
    let mut messages = checked(frame.messages, understood).inspect_err(|_| contact.count_refused())?;
    if !is_gone && (1..=BULLETIN_BYTES_MAX).contains(&frame.bulletin.len()) {
        contact.set_bulletin(Some(&frame.bulletin));
    }
    messages.retain(|message| !is_gone || is_answered_to_removed(message));
    for _ in 0..sink(NodeId(route.from), messages) {
        contact.count_drop();
    }
    Ok(())
}

/// All messages of a frame, if a correct peer could have sent each of them and this node could apply what they carry.
pub(super) fn checked(
    messages: Vec<proto::Message>,
    understood: FeatureLevel,
) -> Result<Vec<Message>, Status> {
    let check = |wire| {
        let message = convert::from_wire(wire)?;
        admission::check_content(&message, understood)
            .map_err(|refused| Status::invalid_argument(refused.to_string()))?;
        Ok(message)
    };
    messages.into_iter().map(check).collect()
}
