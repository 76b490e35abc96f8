//! jemalloc and its settings.

use tikv_jemallocator::Jemalloc;

/// The choice is explained in `docs/performance.md`, section "The allocator".
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// jemalloc reads its settings from this symbol, so they do not depend on how the program was built.
///
/// - `narenas`: with several arenas, new rows could not reuse the space of rows that another thread loaded at the start.
/// - `dirty_decay_ms`, `muzzy_decay_ms`: freed memory returns to the system after one second instead of ten, because a
///   container's limit counts it.
/// - `tcache_max`, `tcache_nslots_large`: sled reads pages into zeroed buffers of 128 KiB. Outside the thread caches,
///   jemalloc zeroes those by returning pages to the system, which takes a third of a start.
#[expect(unsafe_code, reason = "jemalloc declares this symbol as a weak pointer to a C string")]
#[unsafe(export_name = "_rjem_malloc_conf")]
#[used]
static ALLOCATOR_SETTINGS: &u8 =
    &c"narenas:1,dirty_decay_ms:1000,muzzy_decay_ms:0,tcache_max:131072,tcache_nslots_large:4"
        .to_bytes_with_nul()[0];
