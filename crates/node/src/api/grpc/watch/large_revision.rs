//! Sends a revision that comes in parts, and holds only one of them at a time.
//!
//! A client that has asked for fragments gets each part as it comes. For any other, the revision is one message, whose length comes
//! first. So the parts are taken twice: to measure them, and to send them.

use kuberaft_core::kv::{Delivery, WatcherId};
use kuberaft_types::RowRevision;
use tonic::Status;

use super::super::late::{LateEvent, LateMessage};
use super::super::status::{STOPPED, refuse};
use super::{WatchCall, split};
use crate::etcd::etcdserverpb::WatchResponse;

/// The revision that a stream is busy with.
#[derive(Clone, Copy)]
pub(super) struct LargeRevision {
    id: WatcherId,
    watch_id: i64,
    /// The watcher's first change in it.
    first: RowRevision,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The events so far take so many bytes.
    Measuring(usize),
    /// Nothing is sent yet of a message whose events take so many bytes.
    Measured(usize),
    /// So many bytes of the message are left.
    Sending(usize),
    Fragments {
        has_begun: bool,
    },
    /// The last piece is on its way.
    Done,
}

impl WatchCall {
    /// Starts over from the first change, so that all parts take one path.
    pub(super) fn begin_large(&mut self, id: WatcherId, first_part: &Delivery) {
        let (watch_id, first) = (self.ids[&id], first_part.changes[0].row().revision());
        let step = if self.watchers[&watch_id].splits {
            Step::Fragments { has_begun: false }
        } else {
            Step::Measuring(0)
        };
        self.stream.put_back(id, first, true);
        self.large = Some(LargeRevision { id, watch_id, first, step });
    }

    /// Whether the client has got a piece of a revision, and not all of it.
    pub(super) fn is_within_revision(&self) -> bool {
        self.large.is_some_and(|large| {
            matches!(large.step, Step::Sending(_) | Step::Fragments { has_begun: true } | Step::Done)
        })
    }

    /// Returns the next bytes of the stream, or `None` if the revision is over.
    pub(super) async fn next_part(&mut self) -> Result<Option<LateMessage>, Status> {
        while let Some(large) = self.large.filter(|large| large.step != Step::Done) {
            let delivered = tokio::select! {
                delivered = self.stream.next_or_why() => delivered.ok_or_else(|| refuse(STOPPED))?,
                status = &mut self.interruption => return Err(status),
            };
            let part = match delivered {
                (_, Ok(part)) => part,
                // The client resumes, and then hears why.
                (_, Err(error)) if self.is_within_revision() => {
                    return Err(Status::unavailable(error.detail));
                }
                (id, Err(error)) => {
                    self.end(id, large.watch_id, &error)?;
                    break;
                }
            };
            let (step, message) = self.take_part(large, &part)?;
            self.large = Some(LargeRevision { step, ..large });
            if message.size_bytes() > 0 {
                return Ok(Some(message));
            }
        }
        self.large = None;
        Ok(None)
    }

    /// Returns the next step, and what is sent for this part.
    fn take_part(&mut self, large: LargeRevision, part: &Delivery) -> Result<(Step, LateMessage), Status> {
        let LargeRevision { id, watch_id, first, step } = large;
        let response = self.response(watch_id, first.main)?;
        let watcher = self.watchers.get_mut(&watch_id).expect("no request is read during a large revision");
        let events: Vec<LateEvent> = part.changes.iter().filter_map(|change| watcher.event(change)).collect();
        let bytes: usize = events.iter().map(LateEvent::field_bytes).sum();
        let (nothing, is_last) = (LateMessage::default(), !part.is_partial);
        let (step, message) = match step {
            Step::Measuring(before) if !is_last => (Step::Measuring(before + bytes), nothing),
            // Its filters leave no event.
            Step::Measuring(0) if bytes == 0 => (Step::Done, nothing),
            Step::Measuring(before) => {
                self.stream.put_back(id, first, true);
                (Step::Measured(before + bytes), nothing)
            }
            Step::Measured(all) | Step::Sending(all) => {
                // A compaction at this very revision takes the previous values of its changes.
                let left = all.checked_sub(bytes).filter(|left| *left == 0 || !is_last);
                let left =
                    left.ok_or_else(|| Status::unavailable("the revision was compacted while it was sent"))?;
                let message = if matches!(step, Step::Measured(_)) {
                    nothing.with_open_frame(LateMessage::of(&response).with_events(events), left)?
                } else {
                    nothing.with_events(events)
                };
                (if is_last { Step::Done } else { Step::Sending(left) }, message)
            }
            Step::Fragments { has_begun } if events.is_empty() && !(has_begun && is_last) => {
                (if is_last { Step::Done } else { step }, nothing)
            }
            Step::Fragments { .. } => {
                let mut pieces =
                    split(events, self.api.service.settings.request_bytes_max).into_iter().peekable();
                let mut messages = nothing;
                while let Some(events) = pieces.next() {
                    let response =
                        WatchResponse { fragment: !is_last || pieces.peek().is_some(), ..response.clone() };
                    messages = messages.with_frame(LateMessage::of(&response).with_events(events))?;
                }
                (if is_last { Step::Done } else { Step::Fragments { has_begun: true } }, messages)
            }
            Step::Done => unreachable!("no part follows the last one"),
        };
        if message.size_bytes() > 0 {
            (watcher.is_quiet, watcher.known) = (false, first.main);
        }
        if step == Step::Done {
            watcher.next = part.through.next();
        }
        Ok((step, message))
    }
}
