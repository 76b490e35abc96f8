//! Lets a task go on at once when its parts wake each other.
//!
//! tokio takes a task that is woken while it runs for one that yields. It puts it at the end of the queue, and wakes another worker to
//! look for it. An HTTP/2 connection does that to itself several times for each message.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// Stands between a future and the waker of its task.
#[derive(Default)]
pub struct TurnWaker {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for TurnWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, Ordering::AcqRel) & POLLING == 0 {
            self.task.wake();
        }
    }
}

impl TurnWaker {
    /// Sets the task that is woken between turns.
    pub fn register(&self, task: &Waker) {
        self.task.register(task);
    }

    /// Calls `poll` again while it is woken meanwhile, `turns_max` times at most. After that, the task yields. One thread at a time may call this.
    pub fn run<T>(
        self: &Arc<Self>,
        turns_max: usize,
        mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let waker = Waker::from(Arc::clone(self));
        for _ in 0..turns_max {
            self.state.swap(POLLING, Ordering::AcqRel);
            let polled = poll(&mut Context::from_waker(&waker));
            if self.state.swap(0, Ordering::AcqRel) & WOKEN == 0 || polled.is_ready() {
                return polled;
            }
        }
        self.task.wake();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicU8);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_task_is_woken_only_when_the_turns_are_used_up_or_over() {
        for (own_wakes, polls_and_wakes) in [(0, (1, 0)), (2, (3, 0)), (3, (3, 1))] {
            let (turns, task, mut polls) = (Arc::<TurnWaker>::default(), Arc::<WakeCount>::default(), 0);
            turns.register(&Arc::clone(&task).into());
            let _ = turns.run(3, |cx| {
                polls += 1;
                if polls <= own_wakes {
                    cx.waker().wake_by_ref();
                }
                Poll::<()>::Pending
            });
            assert_eq!((polls, task.0.load(Ordering::Relaxed)), polls_and_wakes);
            turns.wake();
            assert_eq!(task.0.load(Ordering::Relaxed), 1);
        }
    }
}
