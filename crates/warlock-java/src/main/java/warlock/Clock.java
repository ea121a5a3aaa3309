package warlock;

import java.io.IOException;
import java.io.RandomAccessFile;

/**
 * The clock of leases, in milliseconds. Unlike {@link System#nanoTime}, it counts the time in which
 * the machine sleeps. Linux tells that time in /proc/uptime. Elsewhere only the date shows it, so a
 * forward step of the date counts as sleep there.
 */
final class Clock {
    /**
     * The interval between reads of the uptime. It is also read when the date has moved by more
     * than JITTER.
     */
    private static final long READ_INTERVAL = 100;
    private static final long JITTER = 5;

    private static final byte[] BUFFER = new byte[64];
    private static final RandomAccessFile UPTIME = openUptime();

    /** How far this clock is ahead of the steady one. The offset never falls. */
    private static volatile long offset = UPTIME == null ? 0 : Long.MIN_VALUE / 2;
    /** The steady time of the last adjustment, and how far the date was ahead then. */
    private static volatile long adjusted = steady() - READ_INTERVAL;
    private static volatile long dateOffset = System.currentTimeMillis() - steady();

    private Clock() {}

    static long now() {
        long now = steady();
        long step = System.currentTimeMillis() - now - dateOffset;
        return Math.abs(step) > JITTER || now - adjusted >= READ_INTERVAL ? adjust() : now + offset;
    }

    private static synchronized long adjust() {
        long now;
        long date;
        do {
            now = steady();
            date = System.currentTimeMillis();
        } while (steady() - now > 1);
        long step = date - now - dateOffset;
        if (Math.abs(step) > JITTER || now - adjusted >= READ_INTERVAL) {
            try {
                offset = Math.max(offset, UPTIME == null
                        ? offset + (step > JITTER ? step : 0) : read(UPTIME) - steady());
            } catch (IOException error) {
                offset += Math.max(step, 0);
            }
            adjusted = now;
            dateOffset += step;
        }
        return now + offset;
    }

    /** The time for waits, which stands still while the machine sleeps. */
    static long steady() {
        return Math.floorDiv(System.nanoTime(), 1_000_000);
    }

    private static RandomAccessFile openUptime() {
        try {
            return new RandomAccessFile("/proc/uptime", "r");
        } catch (IOException | SecurityException error) {
            return null;
        }
    }

    /** The file begins with seconds and two decimals. Reading it needs no memory from the heap. */
    private static long read(RandomAccessFile file) throws IOException {
        file.seek(0);
        int length = file.read(BUFFER);
        long hundredths = 0;
        for (int index = 0; index < length && BUFFER[index] != ' '; index++) {
            hundredths = BUFFER[index] == '.' ? hundredths : 10 * hundredths + BUFFER[index] - '0';
        }
        return 10 * hundredths;
    }
}
