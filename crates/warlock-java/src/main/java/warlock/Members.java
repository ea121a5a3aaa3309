package warlock;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/** The nodes of one cluster, and the choice among them. */
final class Members {
    private static final int SUSPECTS_MAX = 64;

    private final List<Node> given;
    private final boolean discovers;
    private final Map<InetSocketAddress, Long> failures = new HashMap<>();
    private Map<Long, Node> learned = Map.of();
    private Node preferred;
    private String clusterId;
    private long view;
    private long failureCount;

    Members(List<Node> given, boolean discovers) {
        this.given = given;
        this.discovers = discovers;
    }

    /** All nodes, in the order in which to try them. */
    synchronized List<Node> nodes() {
        Set<Node> unique = new LinkedHashSet<>(given);
        unique.addAll(learned.values());
        List<Node> nodes = new ArrayList<>(unique);
        Collections.rotate(nodes, -Math.max(0, nodes.indexOf(preferred)));
        return nodes;
    }

    synchronized void prefer(Node node) {
        preferred = node;
    }

    /** Makes an address the last choice among those of its name. */
    synchronized void suspect(InetSocketAddress target) {
        if (failures.size() >= SUSPECTS_MAX) {
            failures.clear();
        }
        failures.put(target, ++failureCount);
    }

    /** The number of the latest failure of an address, or 0. */
    synchronized long lastFailure(InetSocketAddress target) {
        return failures.getOrDefault(target, 0L);
    }

    /** The addresses of a node's name, the least suspect first. */
    List<InetSocketAddress> targets(Node node) throws UnknownHostException {
        List<InetSocketAddress> targets = new ArrayList<>();
        for (InetAddress address : InetAddress.getAllByName(node.host())) {
            targets.add(new InetSocketAddress(address, node.port()));
        }
        synchronized (this) {
            targets.sort(Comparator.comparingLong(this::lastFailure));
        }
        return targets;
    }

    /** Whether a connection is one to the node, at an address that has not failed since. */
    boolean leadsTo(Connection link, Node node) {
        return link.node.equals(node) && lastFailure(link.target) <= link.failureBefore;
    }

    /** Checks that a node is of the cluster that answered first, and learns its voters. */
    synchronized void admit(Connection link, Reply hello) throws IOException {
        String id = hello.field("cluster_id").word();
        if (id.isEmpty()) {
            throw new IOException(hello.isError() ? hello.text() : "it has not joined a cluster");
        }
        if (clusterId != null && !clusterId.equals(id)) {
            throw new RejectedException(link.node + " belongs to another cluster than the node "
                    + "that answered first; if the cluster was replaced or restored, create a new "
                    + "client", null);
        }
        clusterId = id;
        // A node that is cut off still names the members of its time.
        if (discovers && hello.field("view").integer() >= view) {
            Map<Long, Node> found = new LinkedHashMap<>();
            List<Reply> voters = hello.field("voters").list();
            for (int index = 0; index + 1 < voters.size(); index += 2) {
                long voter = voters.get(index).integer();
                Node.parse(voters.get(index + 1).word()).filter(it -> isUsable(it, link))
                        .or(() -> Optional.ofNullable(learned.get(voter)))
                        .ifPresent(it -> found.put(voter, it));
            }
            view = hello.field("view").integer();
            learned = found;
        }
    }

    private static boolean isUsable(Node node, Connection source) {
        if (node.isLoopback() || node.isUnspecified()) {
            return node.isLoopback() && source.node.isLoopback();
        }
        // A password that was given for loopback, perhaps for a tunnel, leaves it only under TLS.
        Logins.Login login = source.login;
        return !source.node.isLoopback() || login.password().isEmpty() || login.tls() != null;
    }
}
