package warlock;

import java.util.Optional;

/** Follows an election, for one thread. It asks four times a second while `next` waits. */
public final class Observer {
    private static final long ASK_EVERY = 250;

    private final Warlock client;
    private final String election;
    private Optional<Leader> told;

    Observer(Warlock client, String election) {
        this.client = client;
        this.election = election;
    }

    /** Returns the leader or nobody: the first time at once, and later after a change. */
    public Optional<Leader> next() throws InterruptedException {
        Optional<Leader> leader = client.leader(election);
        while (leader.equals(told)) {
            Thread.sleep(ASK_EVERY);
            leader = client.leader(election);
        }
        told = leader;
        return leader;
    }
}
