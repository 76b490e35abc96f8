//! Closes sled on a disk that has failed.

use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A database or a tree. The last of them to be dropped flushes sled's file, and panics if that fails. Nothing depends on that flush,
/// and the thread may be the one that is about to start the replica again.
#[derive(Clone)]
pub(super) struct SledHandle<T>(Option<T>);

impl<T> SledHandle<T> {
    pub(super) fn new(handle: T) -> Self {
        Self(Some(handle))
    }
}

impl<T> Deref for SledHandle<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("it is there until it is dropped")
    }
}

impl<T> Drop for SledHandle<T> {
    fn drop(&mut self) {
        let _ = catch_unwind(AssertUnwindSafe(|| drop(self.0.take())));
    }
}
