package warlock;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** The end of a wait, on the steady clock. All times in this package are milliseconds. */
record Deadline(long time) {
    /** The cluster's longest TTL. A wait or a hold of this length has no limit. */
    static final long UNLIMITED = Duration.ofDays(3650).toMillis();

    static Deadline after(long timeout) {
        return new Deadline(Clock.steady() + timeout);
    }

    /** Rounds up, to a value from 0 to UNLIMITED. */
    static long milliseconds(Duration duration) {
        long whole = Math.min(TimeUnit.MILLISECONDS.convert(duration), UNLIMITED);
        long rest = duration.getNano() % 1_000_000 > 0 ? 1 : 0;
        return duration.isNegative() ? 0 : Math.min(whole + rest, UNLIMITED);
    }

    long remaining() {
        return Math.max(0, time - Clock.steady());
    }

    boolean hasPassed() {
        return remaining() == 0;
    }

    Deadline atMost(long timeout) {
        return after(Math.min(remaining(), timeout));
    }
}
