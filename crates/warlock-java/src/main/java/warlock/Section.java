package warlock;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletionStage;

/** Collects the writes under a lock, which are committed together with the release. */
public final class Section {
    private final Lock lock;
    private final List<List<String>> writes = new ArrayList<>();
    /** The arguments of all writes, and the keys of the first `resolved`. */
    private final Set<String> words = new HashSet<>();
    private final Set<String> keys = new HashSet<>();
    private int resolved;
    private boolean writesAll;

    Section(Lock lock) {
        this.lock = lock;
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
        List<String> read = Words.command(command, arguments);
        if (!Words.isRead(read)) {
            throw new IllegalArgumentException(command + " may change data: pass it to write");
        }
        if (missesWrite(read)) {
            throw new IllegalStateException(
                    command + " would not see a collected write: read before you write");
        }
        return lock.execute(read);
    }

    /** Collects a command for the commit. */
    public synchronized void write(String command, Object... arguments) {
        lock.check();
        List<String> write = Words.command(command, arguments);
        writes.add(write);
        words.addAll(argumentsOf(write));
        writesAll |= Words.isOnAllKeys(write);
    }

    /** Frees the lock in every case. */
    void commit() throws InterruptedException {
        lock.beginRelease(Signal.RELEASED);
        boolean isFreed = false;
        try {
            lock.checkNotLost();
            List<List<String>> commands = transaction();
            List<Reply> replies = lock.session.client.lanes.call(commands).checked().list();
            if (replies.size() != commands.size() - 2) {
                throw new OutcomeUnknownException("the number of replies is wrong");
            }
            Reply release = replies.get(replies.size() - 1);
            isFreed = !release.isError() || release.isError("FENCED");
            if (release.isError("FENCED")) {
                throw lock.revoked();
            }
            for (int index = 0; index < replies.size() - 1; index++) {
                if (replies.get(index).isError()) {
                    ServerException cause = new ServerException(replies.get(index).text());
                    throw new PartialCommitException(index + 1, cause);
                }
            }
        } finally {
            lock.giveUp(lock.session.cluster.patience, !isFreed);
        }
    }

    synchronized boolean hasWrites() {
        return !writes.isEmpty();
    }

    private synchronized List<List<String>> transaction() {
        List<List<String>> commands = new ArrayList<>(List.of(List.of("MULTI")));
        writes.forEach(it -> commands.add(lock.guard(it)));
        commands.add(List.of("LOCK.RELEASE", lock.claim().name(), Long.toString(lock.token())));
        commands.add(List.of("EXEC"));
        return commands;
    }

    private synchronized boolean missesWrite(List<String> read) throws InterruptedException {
        if (hasWrites() && (writesAll || Words.isOnAllKeys(read))) {
            return true;
        }
        if (Collections.disjoint(words, argumentsOf(read))) {
            return false;
        }
        for (; resolved < writes.size(); resolved++) {
            keys.addAll(keysOf(writes.get(resolved)));
        }
        return !Collections.disjoint(keys, keysOf(read));
    }

    /** All its arguments if the cluster does not tell. */
    private List<String> keysOf(List<String> command) throws InterruptedException {
        String[] question = Words.wrap(command, "COMMAND", "GETKEYS").toArray(new String[0]);
        Reply reply = lock.session.cluster.ask(question);
        if (reply.isError() && !reply.isError("ERR The command has no key")) {
            return argumentsOf(command);
        }
        return reply.list().stream().map(Reply::word).toList();
    }

    private static List<String> argumentsOf(List<String> command) {
        return command.subList(1, command.size());
    }
}
