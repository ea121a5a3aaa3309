// The options of jemalloc, which reads them before `main`. In Rust, this would need `unsafe`.

#define _GNU_SOURCE
#include <malloc.h>
#include <pthread.h>
#include <sys/resource.h>

// narenas          What one thread frees must serve the others, since several allocate data.
// decay            Free pages return to the system within a second.
// cache_oblivious  Otherwise each block of 16 KiB or more takes a further page.
// thp              The kernel would fill returned pages again, to make huge pages of them.
#define OPTIONS "narenas:1,dirty_decay_ms:1000,muzzy_decay_ms:0,cache_oblivious:false,thp:never"

// A heap of this size stays below `vm.max_map_count`, even if every other page is unmapped.
#define SMALL_BYTES 512000000

const char *_rjem_malloc_conf = OPTIONS;

// RLIMIT_DATA also counts mapped memory that is not resident. This runs before jemalloc starts.
__attribute__((constructor(101))) static void fit_into_small_limit(void) {
#ifdef M_ARENA_MAX
    // For a few bytes of its own, glibc would map 64 MiB in each thread, which RLIMIT_AS counts.
    mallopt(M_ARENA_MAX, 1);
#endif
    struct rlimit limit;
    if (getrlimit(RLIMIT_DATA, &limit) != 0 || limit.rlim_cur > SMALL_BYTES) return;
    _rjem_malloc_conf = OPTIONS ",retain:false";

    // Only jemalloc's threads have the default stack, of 8 MiB. Rust chooses its own size.
    pthread_attr_t attributes;
    if (pthread_attr_init(&attributes) != 0) return;
    pthread_attr_setstacksize(&attributes, 512 * 1024);
    pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
}
