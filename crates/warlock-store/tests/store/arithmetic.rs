//! Commands that compute with bits, and the forecast of a command's size.

use warlock_store::conformance::{Replica, internals, with_request};

fn run(replica: &mut Replica, line: &str) -> String {
    String::from_utf8(replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes)))).unwrap()
}

#[test]
fn ones_are_counted_at_any_length() {
    let mut replica = Replica::new(crate::small());
    let mixed = (0..9000_u32).map(|it| (it * it % 65_521).to_le_bytes()[0]);
    for bytes in [Vec::from_iter(mixed), vec![u8::MAX; 9000]] {
        for part in [0, 7, 4079, 4080, 4096, 8999].map(|length| &bytes[..length]) {
            let ones: u32 = part.iter().map(|byte| byte.count_ones()).sum();
            replica.apply(&[b"SET", b"bits", part]);
            assert_eq!(run(&mut replica, "BITCOUNT bits"), format!(":{ones}\r\n"));
        }
    }
}

#[test]
fn each_bit_has_its_place_in_a_score() {
    let mut replica = Replica::new(crate::small());
    let mut position = |score: u64| {
        run(&mut replica, &format!("ZADD places {score} given"));
        let reply = run(&mut replica, "GEOPOS places given");
        let [longitude, latitude] = [3, 5].map(|line| reply.lines().nth(line).unwrap().to_owned());
        run(&mut replica, &format!("GEOADD places {longitude} {latitude} derived"));
        let derived = run(&mut replica, "ZSCORE places derived");
        assert_eq!(derived.lines().nth(1), Some(&*score.to_string()));
        [latitude, longitude].map(|it| it.parse::<f64>().unwrap())
    };
    let origin = position(0);
    for bit in 0..52 {
        // Latitude has the even bits, and longitude the odd ones.
        let (moved, axis) = (position(1 << bit), bit % 2);
        assert!(moved[axis] > origin[axis] && moved[1 - axis] == origin[1 - axis], "bit {bit}");
    }
}

#[test]
fn a_command_adds_no_more_than_its_forecast() {
    let mut replica = Replica::new(crate::small());
    let fields = String::from_iter((0..100).map(|it| format!(" {it:01000} v")));
    let mut lines = vec![format!("HSETEX long EX 9999 FIELDS 100{fields}")];
    for it in 0..140 {
        lines.push(format!("ZADD z {it} {it:023}"));
        lines.push(format!("HSET h {it:015} {it:015}"));
        lines.push(format!("SADD s {it:031}"));
    }
    lines.extend([format!("SET text {:016000}", 0), "RENAME z y".to_owned()]);
    lines.extend((0..100).map(|it| format!("APPEND text {it:010}")));
    lines.extend((0..520).map(|it| format!("SADD numbers {}", i64::MIN + it)));
    for line in lines {
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let before = replica.reader.used_bytes();
        assert!(!replica.apply(&words).starts_with(b"-"), "{line:.30}");
        let growth = with_request(&words, |it| internals::forecast_growth(&replica.reader, *it));
        assert!(replica.reader.used_bytes() <= before + growth, "{line:.30}");
    }
}
