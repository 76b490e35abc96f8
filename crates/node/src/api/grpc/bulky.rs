//! Keeps the release of a large result off the I/O threads.

use std::ops::{Deref, DerefMut};

use tokio::task::spawn_blocking;

/// A result with more rows is put together and released off the I/O threads. So many take a few milliseconds.
pub(super) const INLINE_ROWS_MAX: usize = 1 << 15;

/// A value that refers to rows. Dropping it touches each of them, which for a million takes as long as building the response.
///
/// It is a guard, because a refusal, a deadline or a client that leaves can end a call at any await.
pub(super) struct Bulky<T: Send + 'static> {
    /// `None` only after [`Bulky::into_inner`].
    value: Option<T>,
    rows: usize,
}

impl<T: Send + 'static> Bulky<T> {
    pub(super) fn new(value: T, rows: usize) -> Self {
        Self { value: Some(value), rows }
    }

    pub(super) fn into_inner(mut self) -> T {
        self.value.take().expect("it is taken once")
    }
}

impl<T: Send + 'static> Deref for Bulky<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect("taking it consumes the guard")
    }
}

impl<T: Send + 'static> DerefMut for Bulky<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value.as_mut().expect("taking it consumes the guard")
    }
}

impl<T: Send + 'static> Drop for Bulky<T> {
    fn drop(&mut self) {
        if let Some(value) = self.value.take_if(|_| self.rows > INLINE_ROWS_MAX) {
            spawn_blocking(move || drop(value));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread::{self, ThreadId};

    use super::*;

    struct Witness(mpsc::Sender<ThreadId>);

    impl Drop for Witness {
        fn drop(&mut self) {
            self.0.send(thread::current().id()).unwrap();
        }
    }

    #[tokio::test]
    async fn only_many_rows_are_released_on_another_thread() {
        for (rows, is_inline) in [(INLINE_ROWS_MAX, true), (INLINE_ROWS_MAX + 1, false)] {
            let (dropped_in, dropped) = mpsc::channel();
            drop(Bulky::new(Witness(dropped_in), rows));
            assert_eq!(dropped.recv().unwrap() == thread::current().id(), is_inline, "{rows} rows");
        }
    }
}
