package warlock;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;

/** The nodes of one cluster, and the last known addresses of their names. */
final class Members {
    private static final int ADDRESSES_MAX = 64;

    /** An address of a node. The address is null while the node's name has none. */
    record Target(Node node, InetSocketAddress address) {
        // As in Node, these methods are written out for a fast start.
        @Override
        public boolean equals(Object other) {
            return other instanceof Target it && node.equals(it.node)
                    && Objects.equals(address, it.address);
        }

        @Override
        public int hashCode() {
            return Objects.hash(node, address);
        }
    }

    private final List<Node> given;
    private final boolean discovers;
    private final Map<Node, Cached<List<Target>>> names = new LinkedHashMap<>();
    private Map<Long, Node> learned = Map.of();
    private String clusterId;
    private long view;

    Members(List<Node> given, boolean discovers) {
        this.given = given;
        this.discovers = discovers;
        updateNames();
    }

    synchronized List<Target> targets() {
        List<Target> targets = new ArrayList<>();
        for (Cached<List<Target>> name : names.values()) {
            targets.addAll(name.value());
        }
        return targets;
    }

    /** The target itself while it is listed, or else one that replaces it. */
    Target current(Target target) {
        List<Target> targets = targets();
        if (target == null || targets.contains(target)) {
            return target == null ? targets.get(0) : target;
        }
        return targets.stream().filter(it -> it.node.equals(target.node))
                .findFirst().orElse(targets.get(0));
    }

    Target after(Target target) {
        List<Target> targets = targets();
        return targets.get((targets.indexOf(target) + 1) % targets.size());
    }

    /** Looks the name up again in the background, and waits only if it has no address yet. */
    Target resolve(Target target) throws IOException, InterruptedException {
        Cached<List<Target>> name;
        synchronized (this) {
            name = names.get(target.node);
        }
        if (name == null) {
            throw new UnknownHostException("it has left the cluster");
        } else if (target.address != null) {
            if (!target.node.isNumeric()) {
                name.refresh();
            }
            return target;
        }
        name.awaitRefresh();
        Target first = name.value().get(0);
        if (first.address == null) {
            throw new UnknownHostException(name.failure() == null
                    ? "no name server has answered yet" : name.failure().getMessage());
        }
        return first;
    }

    /**
     * Checks that a node is of the cluster that answered first, and learns its voters.
     *
     * @param exposesPassword whether the login sends a password without TLS
     */
    synchronized void admit(Node source, Reply hello, boolean exposesPassword) {
        String id = hello.field("cluster_id").raw();
        if (clusterId != null && !clusterId.equals(id)) {
            throw new RejectedException(source + " belongs to another cluster than the node "
                    + "that answered first; if the cluster was replaced or restored, create a new "
                    + "client", null);
        }
        clusterId = id;
        // A node that is cut off still names the members of its time.
        if (discovers && hello.field("view").integer() >= view) {
            Map<Long, Node> found = new LinkedHashMap<>();
            Reply voters = hello.field("voters");
            for (int index = 0; index < voters.list().size(); index += 2) {
                long voter = voters.at(index).integer();
                Node node = Node.parse(voters.at(index + 1).raw()).orElse(null);
                if (node != null && isUsable(node, source, exposesPassword)) {
                    found.put(voter, node);
                } else if (learned.containsKey(voter)) {
                    found.put(voter, learned.get(voter));
                }
            }
            view = hello.field("view").integer();
            learned = found;
            updateNames();
        }
    }

    private void updateNames() {
        List<Node> nodes = new ArrayList<>(given);
        nodes.addAll(learned.values());
        names.keySet().retainAll(nodes);
        for (Node node : nodes) {
            if (!names.containsKey(node)) {
                names.put(node, follow(node));
            }
        }
    }

    /** Begins the first look-up at once, so the addresses are known before an outage. */
    private static Cached<List<Target>> follow(Node node) {
        var isFirst = new AtomicBoolean(true);
        Cached.Source<List<Target>> lookUp = () -> Stream.of(isFirst.getAndSet(false)
                        ? InetAddress.getAllByName(node.host()) : lookUpAgain(node.host()))
                .limit(ADDRESSES_MAX)
                .map(it -> new Target(node, new InetSocketAddress(it, node.port()))).toList();
        if (node.isNumeric()) {
            var address = new InetSocketAddress(node.host(), node.port());
            return new Cached<>(
                    List.of(new Target(node, address.isUnresolved() ? null : address)), lookUp);
        }
        var name = new Cached<>(List.of(new Target(node, null)), lookUp);
        name.refresh();
        return name;
    }

    /**
     * Resolves a name past the JVM's cache. The JVM remembers an answer for 30 s, in which a node
     * that has moved would cost all locks. Its cache tells upper from lower case and name servers
     * do not, so the case is random.
     */
    private static InetAddress[] lookUpAgain(String host) throws UnknownHostException {
        StringBuilder spelling = new StringBuilder();
        for (char letter : host.toCharArray()) {
            boolean isUpper = ThreadLocalRandom.current().nextBoolean();
            spelling.append(isUpper ? Character.toUpperCase(letter) : letter);
        }
        try {
            return InetAddress.getAllByName(spelling.toString());
        } catch (UnknownHostException error) {
            // With musl, the case matters in the hosts file.
            return InetAddress.getAllByName(host);
        }
    }

    private static boolean isUsable(Node node, Node source, boolean exposesPassword) {
        if (node.isLoopback() || node.isUnspecified()) {
            return node.isLoopback() && source.isLoopback();
        }
        // A password that was given for loopback, perhaps for a tunnel, leaves it only under TLS.
        return !source.isLoopback() || !exposesPassword;
    }
}
