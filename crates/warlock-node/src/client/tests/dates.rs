//! Reads of keys that expire at a date, when the date has moved and log time has not.

use super::*;

#[test]
fn after_an_outage_the_log_decides_about_dates_until_it_has_the_new_one() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.ask("SET plain 1\r\nSET past 1 PXAT 1000\r\nSET future 1 PXAT 9000");
    desk.ask("HSET hash field 1\r\nHPEXPIREAT hash 1000 FIELDS 1 field");
    desk.execute();
    assert_eq!(desk.replies(), "+OK\r\n+OK\r\n+OK\r\n:1\r\n*1\r\n:1\r\n");

    desk.turn.shared.log_clock.publish(LogTime::ZERO.dated(3_000_000), Instant::from_nanos(0));
    assert_eq!(desk.ask("GET plain"), "$1\r\n1\r\n");
    assert_eq!(desk.ask("GET past"), "", "it waits for the log");
    desk.applier.set_date_ahead(3_000_000);
    desk.execute();
    assert_eq!(desk.replies(), "$-1\r\n");
    assert_eq!(desk.ask("HGET hash field\r\nPTTL future"), "$-1\r\n:6000\r\n");
}

#[test]
fn without_a_log_clock_the_log_tells_the_ttl_of_a_key_in_a_session() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.ask("SESSION.OPEN 9000");
    desk.execute();
    let session = desk.replies();
    desk.ask(&format!("SET key 1 SESSION {}", session.trim_start_matches(':').trim_end()));
    desk.execute();
    assert_eq!(desk.replies(), "+OK\r\n");
    assert_eq!(desk.ask("TTL key"), "", "it waits for the log");
    desk.execute();
    assert_eq!(desk.replies(), ":9\r\n");
}
