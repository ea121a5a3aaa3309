package warlock;

import java.time.Duration;

/**
 * A grant, or its end. Each grant is followed by one release or one loss.
 *
 * @param kind what has happened
 * @param name the name of the lock; the first, if it has several
 * @param token the fencing token
 * @param waited the time from the request to the grant
 * @param held the time since the grant
 * @param cause the reason of a loss, and otherwise empty
 */
public record LockEvent(
        Kind kind, String name, long token, Duration waited, Duration held, String cause) {
    /** What has happened to a lock. */
    public enum Kind { GRANTED, RELEASED, LOST }
}
