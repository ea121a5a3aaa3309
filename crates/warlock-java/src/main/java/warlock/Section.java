package warlock;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletionStage;

/** Collects the writes under a lock, which are committed together with the release. */
public final class Section {
    private final Lock lock;
    private final Session session;
    private final LockRequest request;
    private final List<List<String>> writes = new ArrayList<>();
    /** The reads of the section. Under a semaphore, the cluster refuses a write to their keys. */
    private final Set<List<String>> reads = new HashSet<>();
    /** The keys of the first `resolved` writes, and whether one concerns keys it does not name. */
    private final Set<String> writtenKeys = new HashSet<>();
    private boolean writesUnnamedKeys;
    private int resolved;

    Section(Lock lock) {
        this.lock = lock;
        session = lock.session;
        request = lock.contender.request;
    }

    /** The fencing token of the section's lock. */
    public long token() {
        return lock.token();
    }

    /** As {@link Lock#isHeld}. */
    public boolean isHeld() {
        return lock.isHeld();
    }

    /** As {@link Lock#lost}. */
    public CompletionStage<String> lost() {
        return lock.lost();
    }

    /**
     * Executes a command that changes nothing, at once.
     *
     * @throws IllegalArgumentException for any other command
     * @throws IllegalStateException for a key with a collected write, which it would not see
     */
    public Reply read(String command, Object... arguments) throws InterruptedException {
        List<String> read = Arguments.command(command, arguments);
        if (!session.client.isRead(read)) {
            throw new IllegalArgumentException(command + " may change data: pass it to write");
        }
        synchronized (this) {
            if (missesWrite(read)) {
                throw new IllegalStateException(
                        command + " would not see a collected write: read before you write");
            } else if (request.hasSeveralPermits()) {
                reads.add(read);
            }
        }
        return lock.execute(read);
    }

    /**
     * Collects a command for the commit.
     *
     * @throws IllegalStateException under a shared lock
     */
    public synchronized void write(String command, Object... arguments) {
        lock.check();
        if (request.isShared()) {
            throw new IllegalStateException("a section under a shared lock cannot write, because "
                    + "other holders read at the same time: take the lock without shared()");
        }
        writes.add(Arguments.command(command, arguments));
    }

    synchronized boolean hasWrites() {
        return !writes.isEmpty();
    }

    /** Frees the lock in every case. */
    void commit() throws InterruptedException {
        lock.beginCommit();
        try {
            lock.checkNotLost();
            List<String> steps = steps();
            Reply reply = session.client.serials.call(session, (serial, lowest) -> Arguments.join(
                    "LOCK.COMMIT", session.id, serial, lowest, lock.contender.name(), token(),
                    steps));
            if (reply.hasCode("NOSESSION")) {
                session.check();
            }
            conclude(reply.checked());
        } catch (LockLostException loss) {
            lock.contender.reportEnd(loss.getMessage());
            throw loss;
        } finally {
            lock.finishRelease(session.cluster.attemptTimeout);
            lock.contender.reportEnd(null);
        }
    }

    private void conclude(Reply reply) throws InterruptedException {
        String outcome = reply.at(0).raw();
        int number = (int) reply.at(1).integer();
        RuntimeException failure = switch (outcome) {
            case "COMMITTED" -> null;
            case "ABORTED" -> new ServerException(reply.at(2).text(), number);
            case "PARTIAL" -> new PartialCommitException(
                    number, new ServerException(reply.at(2).at(number - 1).text()));
            case "FENCED" -> {
                session.stream.catchUp(Deadline.after(session.cluster.closeTimeout()));
                yield lock.loss(lock.contender.endReason());
            }
            default -> throw new OutcomeUnknownException("the commit has the reply " + reply);
        };
        lock.contender.endThrough(token());
        if (failure != null) {
            throw failure;
        }
    }

    private synchronized List<String> steps() {
        List<String> steps = new ArrayList<>();
        for (List<String> write : writes) {
            steps.addAll(Arguments.join("WRITE", write.size(), write));
        }
        for (List<String> read : reads) {
            steps.addAll(Arguments.join("READ", read.size(), read));
        }
        return steps;
    }

    private boolean missesWrite(List<String> read) throws InterruptedException {
        if (writes.isEmpty()) {
            return false;
        }
        lock.check();
        List<List<String>> queries = new ArrayList<>(List.of(read));
        queries.addAll(writes.subList(resolved, writes.size()));
        queries.replaceAll(it -> Arguments.join("LOCK.GETKEYS", it));
        List<Reply> keys = session.cluster.call(session.cluster.deadline()).sendAll(queries);
        for (Reply written : keys.subList(1, keys.size())) {
            writesUnnamedKeys |= written.checked().isNil();
            written.list().forEach(it -> writtenKeys.add(it.raw()));
        }
        resolved = writes.size();
        return writesUnnamedKeys || keys.get(0).checked().isNil()
                || keys.get(0).list().stream().anyMatch(it -> writtenKeys.contains(it.raw()));
    }
}
