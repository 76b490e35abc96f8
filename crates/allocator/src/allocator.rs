//! jemalloc and its settings.

use std::ffi::{CStr, c_uint};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use tikv_jemallocator::Jemalloc;

/// The choice is explained in `DECISIONS.md`.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// jemalloc reads its settings from this symbol, so they do not depend on how the program was built.
///
/// - `narenas`: with several arenas, new rows could not reuse the space of rows that another thread loaded at the start.
/// - `dirty_decay_ms`, `muzzy_decay_ms`: freed memory returns to the system after one second instead of ten, because a
///   container's limit counts it.
/// - `calloc_madvise_threshold`: from this size on, zeroed buffers get fresh pages. By default, jemalloc writes zeros to reused ones of up to
///   8 MiB, which makes 16 MiB of sled's idle buffers resident. Its buffers of 128 KiB for reading stay below the threshold, because
///   fresh pages for those would take a third of a start.
/// - `tcache_ncached_max`: each thread keeps only a few large buffers.
/// - `tcache_gc_incr_bytes`: at its default, the thread caches are trimmed so often that a write takes 2% more instructions.
#[expect(unsafe_code, reason = "jemalloc declares this symbol as a weak pointer to a C string")]
#[unsafe(export_name = "_rjem_malloc_conf")]
#[used]
static ALLOCATOR_SETTINGS: &u8 =
    &c"narenas:1,dirty_decay_ms:1000,muzzy_decay_ms:0,calloc_madvise_threshold:262144,tcache_ncached_max:16384-32768:4,tcache_gc_incr_bytes:1048576"
        .to_bytes_with_nul()[0];

/// Moves the calling thread to one of the arenas for I/O threads, so that it does not contend with apply for the first arena's
/// locks. If jemalloc cannot create the arena, the thread stays where it is.
pub fn use_io_arena() {
    // An arena is never destroyed, and a runtime's threads come and go. So they take turns at a fixed number.
    static ARENAS: [OnceLock<Option<c_uint>>; 16] = [const { OnceLock::new() }; _];
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let slot = &ARENAS[NEXT.fetch_add(1, Ordering::Relaxed) % ARENAS.len()];
    if let Some(arena) = *slot.get_or_init(|| control(c"arenas.create", None)) {
        control(c"thread.arena", Some(arena));
    }
}

/// Reads a control of jemalloc whose type is `unsigned`, and sets it to `new`.
#[expect(unsafe_code, reason = "jemalloc's controls have only a C interface")]
fn control(name: &CStr, mut new: Option<c_uint>) -> Option<c_uint> {
    let (mut old, mut bytes): (c_uint, usize) = (0, size_of::<c_uint>());
    let (new, new_bytes) = new.as_mut().map_or((std::ptr::null_mut(), 0), |new| (&raw mut *new, bytes));
    // SAFETY: the name ends with a zero. Each pointer is null or valid for the length that comes with it.
    let failure = unsafe {
        tikv_jemalloc_sys::mallctl(
            name.as_ptr(),
            (&raw mut old).cast(),
            &raw mut bytes,
            new.cast(),
            new_bytes,
        )
    };
    (failure == 0).then_some(old)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn large_zeroed_buffers_take_no_memory_until_they_are_written() {
        let resident_kib = || {
            let status = std::fs::read_to_string("/proc/self/status").unwrap();
            let line = status.lines().find(|line| line.starts_with("RssAnon:")).unwrap();
            line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap()
        };
        let before = resident_kib();
        let reused = |_| {
            // jemalloc knows that new pages are zero, so only a buffer in the place of a freed one shows what it does.
            drop(std::hint::black_box(Vec::<u8>::with_capacity(1 << 20)));
            std::hint::black_box(vec![0_u8; 1 << 20])
        };
        let buffers: Vec<_> = (0..256).map(reused).collect();
        assert!(resident_kib() < before + (64 << 10), "{} buffers are resident", buffers.len());
    }

    #[test]
    fn io_threads_leave_the_first_arena_and_do_not_share_one() {
        let arena_after = |start: fn()| {
            let thread = std::thread::spawn(move || {
                start();
                control(c"thread.arena", None).unwrap()
            });
            thread.join().unwrap()
        };
        let (first, one, other) = (arena_after(|| {}), arena_after(use_io_arena), arena_after(use_io_arena));
        assert!(first == 0 && one != 0 && other != 0 && one != other, "{first} {one} {other}");
    }
}
