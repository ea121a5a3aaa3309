package warlock

import (
	"context"
	"net"
	"sync"
	"time"
)

const (
	lookupInterval = time.Second
	lookupTimeout  = time.Minute
	addressesMax   = 64
)

// An endpoint is one address of a node.
type endpoint struct {
	node    string // HOST:PORT, as the program or the cluster has given it.
	address string // IP:PORT. Empty until a look-up of the host has succeeded.
}

// names remembers the addresses of the nodes, so a connection needs no name server.
type names struct {
	ctx   context.Context
	mutex sync.Mutex
	nodes map[string]*cache[[]string]
}

// endpoints returns the known addresses of the nodes at once, and renews them in the background.
// Other nodes are forgotten.
func (n *names) endpoints(nodes []string) (endpoints []endpoint) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	previous := n.nodes
	n.nodes = map[string]*cache[[]string]{}
	for _, node := range nodes {
		if net.ParseIP(hostOf(node)) != nil {
			endpoints = append(endpoints, endpoint{node, node})
			continue
		}
		if n.nodes[node] = previous[node]; previous[node] == nil {
			n.nodes[node] = &cache[[]string]{load: n.lookup(node)}
		}
		n.nodes[node].refresh(lookupInterval)
		addresses, _ := n.nodes[node].get()
		if len(addresses) == 0 {
			addresses = []string{""}
		}
		for _, address := range addresses {
			endpoints = append(endpoints, endpoint{node, address})
		}
	}
	return endpoints
}

// await waits for the look-up of a node, and returns its error.
func (n *names) await(ctx context.Context, node string) error {
	n.mutex.Lock()
	entry := n.nodes[node]
	n.mutex.Unlock()
	if entry == nil {
		return nil
	}
	if loaded, _ := entry.refresh(lookupInterval); !pause(ctx, forever, loaded) {
		return ctx.Err()
	}
	_, err := entry.get()
	return err
}

func (n *names) lookup(node string) func([]string) ([]string, error) {
	host, port, _ := net.SplitHostPort(node)
	return func([]string) ([]string, error) {
		ctx, cancel := context.WithTimeout(n.ctx, lookupTimeout)
		defer cancel()
		addresses, err := net.DefaultResolver.LookupHost(ctx, host)
		if len(addresses) > addressesMax {
			addresses = addresses[:addressesMax]
		}
		for index, address := range addresses {
			addresses[index] = net.JoinHostPort(address, port)
		}
		return addresses, err
	}
}
