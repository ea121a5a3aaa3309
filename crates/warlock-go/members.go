package warlock

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"
)

const suspectsMax = 64

// members knows the nodes of one cluster, and chooses among them.
type members struct {
	given     []string
	discovers bool

	mutex     sync.Mutex
	preferred string
	clusterID string
	view      int64
	learned   []string
	failures  map[string]time.Time // By target.
}

func newMembers(addresses []string, discovers bool) (*members, error) {
	if len(addresses) == 0 {
		return nil, invalid("give the address of at least one node, such as 127.0.0.1:7001")
	}
	for _, address := range addresses {
		if hostOf(address) == "" {
			// It is not quoted, because a URL may hold a password.
			return nil, invalid("an address is HOST:PORT, with an IPv6 host in brackets")
		}
	}
	given, failures := append([]string{}, addresses...), map[string]time.Time{}
	return &members{given: given, discovers: discovers, preferred: given[0], failures: failures}, nil
}

// nodes lists all nodes in the order in which to try them.
func (m *members) nodes() []string {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	nodes := append([]string{}, m.given...)
	for _, node := range m.learned {
		if indexOf(nodes, node) < 0 {
			nodes = append(nodes, node)
		}
	}
	if first := indexOf(nodes, m.preferred); first > 0 {
		return append(nodes[first:], nodes[:first]...)
	}
	return nodes
}

func (m *members) prefer(node string) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.preferred = node
}

// suspect makes an address the last choice among those of its name.
func (m *members) suspect(target string) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if len(m.failures) >= suspectsMax {
		m.failures = map[string]time.Time{}
	}
	m.failures[target] = time.Now()
}

func (m *members) failedAt(target string) time.Time {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return m.failures[target]
}

// leadsTo tells whether a connection is one to the node, at an address that has not failed since.
func (m *members) leadsTo(c *connection, node string) bool {
	return c.node == node && m.failedAt(c.target).Before(c.began)
}

// admit checks that a node is of the cluster that answered first, and learns its voters.
func (m *members) admit(node string, hello any, login login) error {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	id := text(field(hello, "cluster_id"))
	if id == "" {
		return errors.New("it has not joined a cluster yet")
	}
	if m.clusterID != "" && m.clusterID != id {
		return fail(ErrRejected, nil, "%s belongs to another cluster than the node that answered "+
			"first; if the cluster was replaced or restored, create a new client", node)
	}
	m.clusterID = id
	// A node that is cut off still names the members of its time.
	if view := integer(field(hello, "view")); m.discovers && view >= m.view {
		var learned []string
		for _, value := range list(field(hello, "voters")) {
			if isUsable(text(value), node, login) {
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

func indexOf(words []string, wanted string) int {
	for index, word := range words {
		if word == wanted {
			return index
		}
	}
	return -1
}
