//! The errors of `SESSION.ONCE` that a client has to tell from others. Replies are given without
//! their `-`.

/// The reply to a repeated call whose reply is not kept.
pub const REPLY_DROPPED: &str = "UNKNOWN repeating cannot tell: this serial was used, but its \
                                 reply is not kept. Check the data, and go on with the next serial";

/// The reply to a call in a session that has ended.
pub const SESSION_ENDED: &str = "UNKNOWN repeating cannot tell: the session is over, or never \
                                 was, so nothing was executed now. Check what earlier attempts \
                                 did, and open a new session";

/// Whether a reply is [`REPLY_DROPPED`] or [`SESSION_ENDED`]. After any other `UNKNOWN`, it is
/// worth repeating the call.
#[must_use]
pub fn is_final_unknown(reply: &str) -> bool {
    reply.starts_with("UNKNOWN repeating cannot tell:")
}

/// The next serial of the session, if the reply is a `SERIAL` error.
#[must_use]
pub fn expected_serial(reply: &str) -> Option<u64> {
    reply.strip_prefix(crate::texts::SERIAL_EXPECTED)?.split(' ').next()?.parse().ok()
}
