package warlock;

import java.io.IOException;

/**
 * The last good value from a source that may fail or hang, such as a name server or a file. A
 * thread of its own reads the source, so no renewal depends on it.
 */
final class Cached<T> {
    /** The time from the start of a refresh in which callers may wait for its result. */
    private static final long WAIT_MAX = 250;

    interface Source<T> {
        T read() throws IOException;
    }

    private final Source<T> source;
    private volatile T value;
    private volatile IOException failure;
    private Thread refresh;
    private Deadline waitEnd;

    Cached(T initial, Source<T> source) {
        this.source = source;
        value = initial;
    }

    T value() {
        return value;
    }

    /** The error of the last refresh that has failed, or null. */
    IOException failure() {
        return failure;
    }

    /** Starts a refresh, unless one is running. */
    synchronized void refresh() {
        if (refresh == null || !refresh.isAlive()) {
            waitEnd = Deadline.after(WAIT_MAX);
            refresh = Threads.startDaemon("refresh", () -> {
                try {
                    value = source.read();
                } catch (IOException error) {
                    failure = error;
                }
            });
        }
    }

    /** Refreshes, and returns whether that has ended in time. A refresh that hangs delays once. */
    boolean awaitRefresh() throws InterruptedException {
        Thread thread;
        long timeout;
        synchronized (this) {
            refresh();
            thread = refresh;
            timeout = waitEnd.remaining();
        }
        if (timeout > 0) {
            thread.join(timeout);
        }
        return !thread.isAlive();
    }
}
