package warlock;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;

/** Tells the application of the end of a lock or a session. Only the first outcome counts. */
final class Signal {
    /** The outcome of a lock that has lasted. */
    static final String RELEASED = "it was released";

    private CompletableFuture<String> future;
    private volatile String outcome;
    private boolean isAnnounced;

    /** Null until it is set. */
    String outcome() {
        return outcome;
    }

    synchronized CompletionStage<String> stage() {
        if (future == null) {
            future = new CompletableFuture<>();
            if (outcome != null) {
                deliver();
            }
        }
        return future.minimalCompletionStage();
    }

    /** Sets the outcome. The caller must then call {@link #deliver}. */
    synchronized void set(String reason) {
        if (outcome == null) {
            outcome = reason;
            isAnnounced = true;
        }
    }

    /** Delivers in a new thread: callbacks must delay neither a renewal nor another signal. */
    synchronized void announce(String reason) {
        if (outcome == null) {
            outcome = reason;
        }
        // If the thread cannot start, the next call tries again.
        if (!isAnnounced && future != null) {
            Threads.startDaemon("loss", this::deliver);
        }
        isAnnounced = true;
    }

    /** Runs the application's callbacks in this thread, unless another thread does. */
    void deliver() {
        CompletableFuture<String> wanted;
        synchronized (this) {
            wanted = future;
        }
        if (wanted != null && outcome.equals(RELEASED)) {
            wanted.completeExceptionally(new CancellationException(RELEASED));
        } else if (wanted != null) {
            wanted.complete(outcome);
        }
    }
}
