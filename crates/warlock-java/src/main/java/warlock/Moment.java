package warlock;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** A reading of both clocks. All spans in this package are milliseconds. */
record Moment(long nanoseconds, long date) {
    static Moment now() {
        return new Moment(System.nanoTime(), System.currentTimeMillis());
    }

    /** Rounds up, and makes the longest durations the longest span. */
    static long span(Duration duration) {
        long span = TimeUnit.MILLISECONDS.convert(duration);
        return span < Long.MAX_VALUE && duration.getNano() % 1_000_000 > 0 ? span + 1 : span;
    }

    /** The time since then, for waits. */
    long age() {
        return (System.nanoTime() - nanoseconds) / 1_000_000;
    }

    /** For leases. It counts the time in which the machine has slept, which only the date shows. */
    long ageWithSleep() {
        return Math.max(age(), System.currentTimeMillis() - date);
    }
}
