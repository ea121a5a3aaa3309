//! RDB files and `DUMP` payloads from a faulty source: no panic or hang in either mode, and strict
//! mode produces no more than its budget allows.
//!
//! The data is read as the records of a file, and as a payload that is given a valid footer.
#![no_main]

use crc::{CRC_64_REDIS, Crc};
use libfuzzer_sys::fuzz_target;
use warlock_rdb::{Budget, Error, Formats};

const BUDGET: usize = 1 << 16;

fuzz_target!(|data: &[u8]| {
    for header in [b"REDIS0012", b"VALKEY080"] {
        let file = [header, data, b"\xff\0\0\0\0\0\0\0\0"].concat();
        let _ = warlock_rdb::read_file::<Error>(&mut &file[..], &mut |_| Ok(()));
    }
    let mut payload = [data, &12_u16.to_le_bytes()].concat();
    payload.extend(Crc::<u64>::new(&CRC_64_REDIS).checksum(&payload).to_le_bytes());
    let _ = warlock_rdb::read_libraries(&payload, Formats::Redis8, &Budget::new(BUDGET));
    let _ = warlock_rdb::read_dump::<Error>(&payload, &mut |_| Ok(()));

    let (mut events, budget) = (0, Budget::new(BUDGET));
    let _ = warlock_rdb::read_dump_strict(&payload, Formats::Redis8, &budget, &mut |_| {
        events += 1;
        Ok(())
    });
    // Apart from begin and end, an event is either charged or has bytes of its own.
    assert!(events <= BUDGET / Budget::ELEMENT_OVERHEAD + data.len() + 2);
});
