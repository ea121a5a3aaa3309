package warlock;

import java.util.Optional;

/** Follows an election, for one thread. While `next` waits, it reads four times a second. */
public final class Observer {
    private static final long INTERVAL = 250;

    private final Warlock client;
    private final String election;
    private Optional<Leader> reported;

    Observer(Warlock client, String election) {
        this.client = client;
        this.election = election;
    }

    /** Returns the leader or nobody: the first time at once, and later after a change. */
    public Optional<Leader> next() throws InterruptedException {
        Optional<Leader> leader = client.leader(election);
        while (leader.equals(reported)) {
            Thread.sleep(INTERVAL);
            leader = client.leader(election);
        }
        reported = leader;
        return leader;
    }
}
