// jemalloc reads this before `main`. Rust could export the symbol only with `unsafe`.
const char *_rjem_malloc_conf =
    // What one thread frees must serve the others, because several of them allocate data.
    "narenas:1,"
    // Free pages return to the system within a second.
    "dirty_decay_ms:1000,muzzy_decay_ms:0,"
    // Otherwise each block of 16 KiB or more takes a further page.
    "cache_oblivious:false,"
    // The kernel would fill the returned pages again, to make huge pages of them.
    "thp:never";
