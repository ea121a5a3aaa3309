package warlock

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
)

const votersMax = 64

// members knows the nodes of one cluster.
type members struct {
	given     []string
	discovers bool

	mutex     sync.Mutex
	clusterID string
	view      int64
	learned   []string
}

func newMembers(addresses []string, discovers bool) (*members, error) {
	if len(addresses) == 0 {
		return nil, invalid("give the address of at least one node, such as 127.0.0.1:7001")
	}
	for _, address := range addresses {
		if hostOf(address) == "" {
			// The address is not quoted, because a URL may hold a password.
			return nil, invalid("an address is HOST:PORT, with an IPv6 host in brackets")
		}
	}
	return &members{given: append([]string{}, addresses...), discovers: discovers}, nil
}

// nodes lists the given nodes, and then the discovered ones.
func (m *members) nodes() []string {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	nodes := append([]string{}, m.given...)
	for _, node := range m.learned {
		if !contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// admit checks that a node is of the cluster that answered first, and learns its voters.
func (m *members) admit(node string, hello any, login login) error {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	id := text(field(hello, "cluster_id"))
	if id == "" {
		return errors.New("the node has not joined a cluster yet")
	}
	if m.clusterID != "" && m.clusterID != id {
		return rejected(nil, "%s belongs to another cluster than the node that answered "+
			"first; if the cluster was replaced or restored, create a new client", node)
	}
	if integer(field(hello, "feature_version")) < featureVersion {
		return rejected(nil, "%s is too old: this library needs Warlock 0.7.0 and feature version "+
			"%d on all nodes; finish the upgrade, see `warlock-admin upgrade status`",
			node, featureVersion)
	}
	m.clusterID = id
	// A node that is cut off still names the members of its time.
	if view := integer(field(hello, "view")); m.discovers && view >= m.view {
		var learned []string
		for _, value := range list(field(hello, "voters")) {
			if len(learned) < votersMax && isUsable(text(value), node, login) {
				learned = append(learned, text(value))
			}
		}
		// A node that has just started may not know the addresses of the others yet.
		if view == m.view && len(learned) < len(m.learned) {
			return nil
		}
		m.view, m.learned = view, learned
	}
	return nil
}

// isUsable tells whether to use an address that the source has named.
func isUsable(address, source string, login login) bool {
	if host := hostOf(address); host == "" || net.ParseIP(host).IsUnspecified() {
		return false
	}
	if isLoopback(address) {
		return isLoopback(source)
	}
	// A password that was given for loopback, perhaps for a tunnel, leaves it only under TLS.
	return !isLoopback(source) || login.password == "" || login.tls != nil
}

// hostOf returns the empty string for anything but host:port.
func hostOf(address string) string {
	host, port, err := net.SplitHostPort(address)
	number, portErr := strconv.ParseUint(port, 10, 16)
	if err != nil || portErr != nil || number == 0 || strings.ContainsAny(host, "/@, ") {
		return ""
	}
	return host
}

func isLoopback(address string) bool {
	return hostOf(address) == "localhost" || net.ParseIP(hostOf(address)).IsLoopback()
}

func contains(values []string, wanted string) bool {
	for _, value := range values {
		if value == wanted {
			return true
		}
	}
	return false
}
