package warlock;

import java.io.IOException;
import java.net.ProtocolException;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Predicate;

/**
 * Pipelines the requests of many threads, and has no thread of its own.
 *
 * <p>A caller queues its request. Unless another caller is writing, it then writes all that is
 * queued. One of the waiting callers reads, and wakes each of the others when its replies are
 * complete. So a caller that is alone wakes no thread. While woken callers have yet to run, new
 * requests stay queued, and the last of those callers sends them in one write.
 */
final class Connection {
    /** How long a request may stay queued for a woken caller that does not get to run. */
    private static final long DEFERRAL_MAX = 50;

    /** The commands of one caller, which wait for their replies. */
    private static final class Request {
        final long sent = Clock.steady();
        final List<Reply> replies = new ArrayList<>();
        final int count;
        /** The test for replies that do not wake a guest. Null unless the caller is a guest. */
        final Predicate<Reply> sleepsThrough;
        /** The waiting thread. Null once the caller has left. The replies are then dropped. */
        volatile Thread caller = Thread.currentThread();
        volatile boolean isAnswered;
        boolean isWoken;

        Request(int count, Predicate<Reply> sleepsThrough) {
            this.count = count;
            this.sleepsThrough = sleepsThrough;
        }

        boolean isGuest() {
            return sleepsThrough != null;
        }
    }

    final Members.Target target;

    private final Transport transport;
    private final Consumer<Reply> pushes;
    private final Resp decoder = new Resp();
    private final ByteBuffer output = ByteBuffer.allocate(Transport.BUFFER_BYTES).flip();
    /** When the node last sent bytes, or took some from a full socket. */
    private volatile long progress = Clock.steady();
    private volatile Throwable failure;
    /** Whether the socket is full. The reader then writes the rest. */
    private volatile boolean isBlocked;
    private volatile boolean isRetired;

    // The monitor guards these fields.
    private final Deque<Request> unanswered = new ArrayDeque<>();
    private final Deque<ByteBuffer> unsent = new ArrayDeque<>();
    private Thread reader;
    private boolean isWriting;
    /** The callers that have their replies, and have not left yet. */
    private int woken;

    Connection(Members.Target target, Transport transport, Consumer<Reply> pushes) {
        this.target = target;
        this.transport = transport;
        this.pushes = pushes;
    }

    /** Sends the commands in one piece. A node that is silent for the timeout fails all callers. */
    List<Reply> exchange(List<List<String>> commands, long timeout)
            throws IOException, InterruptedException {
        return exchange(commands, timeout, null);
    }

    /**
     * Sends the commands, and waits for their replies. With a predicate, the caller is a guest on a
     * connection that another thread keeps reading. A guest never reads, and its timeout fails no
     * other caller. A reply that the predicate accepts does not wake the guest, which then returns
     * at its next wake-up or at the timeout.
     */
    List<Reply> exchange(List<List<String>> commands, long timeout, Predicate<Reply> sleepsThrough)
            throws IOException, InterruptedException {
        ByteBuffer bytes = Resp.encode(commands);
        Request request = new Request(commands.size(), sleepsThrough);
        try {
            await(request, timeout, enqueue(request, bytes));
        } catch (IOException | RuntimeException | Error error) {
            // After an OutOfMemoryError too, replies may no longer match their requests.
            if (!request.isGuest() || !(error instanceof SocketTimeoutException)) {
                close(error);
            }
            if (!request.isAnswered) {
                throw error;
            }
        } finally {
            leave(request);
        }
        return request.replies;
    }

    /** Receives pushes, or finds that the node has closed the connection while it was idle. */
    void receive(long timeout) {
        try {
            if (becomeReader()) {
                read(timeout);
            }
        } catch (IOException error) {
            close(error);
        } catch (RuntimeException | Error error) {
            close(error);
            throw error;
        } finally {
            leave(null);
        }
    }

    /** Ends the current or the next wait of {@link #receive}. */
    void wakeUp() {
        transport.wakeUp();
    }

    long idleTime() {
        return Clock.steady() - progress;
    }

    boolean isUsable() {
        return failure == null && !isRetired;
    }

    /** Closes the connection once its callers have their replies. */
    void retire() {
        isRetired = true;
        leave(null);
    }

    void close(Throwable cause) {
        synchronized (this) {
            if (failure == null) {
                failure = cause;
            }
            for (Request request : unanswered) {
                LockSupport.unpark(request.caller);
            }
        }
        transport.close();
    }

    /** Queues a request, and returns whether to leave the write to a woken caller. */
    private synchronized boolean enqueue(Request request, ByteBuffer bytes) throws IOException {
        checkOpen();
        try {
            unanswered.add(request);
            unsent.add(bytes);
        } catch (Error error) {
            // No other request may follow one that is in only one of the queues.
            failure = error;
            throw error;
        }
        return woken > 0;
    }

    private void checkOpen() throws IOException {
        if (failure != null) {
            throw failure instanceof IOException it ? it : new IOException(failure);
        }
    }

    private void await(Request request, long timeout, boolean isDeferred)
            throws IOException, InterruptedException {
        if (!isDeferred) {
            write();
        }
        for (; !request.isAnswered; isDeferred = false) {
            checkOpen();
            Threads.checkInterrupt();
            long remaining = remaining(request, timeout);
            long wait = isDeferred ? Math.min(remaining, DEFERRAL_MAX) : remaining;
            if (request.isGuest() || !becomeReader()) {
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(wait));
            } else if (!request.isAnswered) {
                read(wait);
            }
            if (request.isAnswered) {
                return;
            } else if (isDeferred) {
                write();
            } else if (remaining <= 0 && remaining(request, timeout) <= 0) {
                throw Transport.silence(timeout);
            }
        }
    }

    private long remaining(Request request, long timeout) {
        return Math.max(request.sent, progress) + timeout - Clock.steady();
    }

    private synchronized boolean becomeReader() {
        if (reader == null) {
            reader = Thread.currentThread();
        }
        return reader == Thread.currentThread();
    }

    private void leave(Request request) {
        boolean mustWrite = false;
        boolean isNeeded;
        synchronized (this) {
            if (request != null) {
                request.caller = null;
                mustWrite = request.isWoken && --woken == 0 && !unsent.isEmpty();
            }
            isNeeded = reader != null && reader != Thread.currentThread() || handOver();
        }
        if (isRetired && !isNeeded) {
            close(new IOException("the client has left it"));
        } else if (mustWrite) {
            try {
                write();
            } catch (IOException | RuntimeException | Error error) {
                close(error);
            }
        }
    }

    /** Leaves the reading to the caller that will wait longest. False if there is none. */
    private boolean handOver() {
        reader = null;
        if (!unanswered.isEmpty()) {
            for (var others = unanswered.descendingIterator(); others.hasNext(); ) {
                Request other = others.next();
                if (other.caller != null && !other.isGuest()) {
                    LockSupport.unpark(other.caller);
                    return true;
                }
            }
        }
        return false;
    }

    private void read(long timeout) throws IOException {
        int operations = SelectionKey.OP_READ | (isBlocked ? SelectionKey.OP_WRITE : 0);
        int ready = transport.await(operations, timeout);
        if (ready != 0) {
            progress = Clock.steady();
        }
        if ((ready & SelectionKey.OP_READ) != 0) {
            ByteBuffer input = transport.read();
            for (Reply reply; (reply = decoder.decode(input)) != null; ) {
                if (reply.isPush()) {
                    pushes.accept(reply);
                } else {
                    wake(deliver(reply), reply);
                }
            }
        }
        if ((ready & SelectionKey.OP_WRITE) != 0) {
            write();
        }
    }

    /**
     * Delivers a reply. Returns its request if it is complete and its caller sleeps, or else null.
     */
    private synchronized Request deliver(Reply reply) throws IOException {
        Request request = unanswered.peek();
        if (request == null) {
            throw new ProtocolException("it sent a reply without a request: " + reply);
        }
        request.replies.add(reply);
        if (request.replies.size() < request.count) {
            return null;
        }
        unanswered.remove().isAnswered = true;
        if (request.caller == null || request.caller == reader) {
            return null;
        } else if (!request.isGuest()) {
            request.isWoken = true;
            woken++;
        }
        return request;
    }

    private static void wake(Request request, Reply reply) {
        if (request != null && !(request.isGuest() && request.sleepsThrough.test(reply))) {
            LockSupport.unpark(request.caller);
        }
    }

    private void write() throws IOException {
        synchronized (this) {
            if (isWriting || isBlocked && reader != Thread.currentThread()) {
                return;
            }
            isWriting = true;
            isBlocked = false;
            fillOutput();
        }
        while (transport.write(output)) {
            synchronized (this) {
                if (unsent.isEmpty()) {
                    isWriting = false;
                    return;
                }
                fillOutput();
            }
        }
        synchronized (this) {
            isWriting = false;
            isBlocked = true;
        }
        transport.wakeUp();
    }

    private void fillOutput() {
        output.compact();
        while (output.hasRemaining() && !unsent.isEmpty()) {
            ByteBuffer next = unsent.element();
            int count = Math.min(output.remaining(), next.remaining());
            output.put(next.array(), next.position(), count);
            if (!next.position(next.position() + count).hasRemaining()) {
                unsent.remove();
            }
        }
        output.flip();
    }
}
