package warlock

import (
	"errors"
	"net"
	"sort"
	"strings"
)

// failures has what the latest attempt of one call has found at each node.
type failures map[string]error

func (f *failures) note(node string, err error) {
	if *f == nil {
		*f = failures{}
	}
	(*f)[node] = err
}

// areAll tells whether some nodes have failed in this way, and the others are down.
func (f failures) areAll(test func(error) bool) (found bool) {
	for _, err := range f {
		if !isDown(err) {
			if found = test(err); !found {
				return false
			}
		}
	}
	return found
}

// error describes a call that has given up. The cause is what has interrupted it, if anything.
func (f failures) error(cause error) error {
	var reasons []string
	for node, err := range f {
		if cause == nil && f.areAll(isRejection) && isRejection(err) {
			return err
		}
		reasons = append(reasons, node+": "+strings.TrimPrefix(err.Error(), "warlock: "))
	}
	sort.Strings(reasons)
	if errors.Is(cause, ErrClosed) {
		return cause
	} else if cause != nil {
		reasons = append(reasons, cause.Error())
	}
	return fail(ErrUnavailable, cause, "%s", strings.Join(reasons, "; "))
}

func isRejection(err error) bool { return errors.Is(err, ErrRejected) }

func isTimeout(err error) bool {
	var network net.Error
	return errors.As(err, &network) && network.Timeout()
}

func isDown(err error) bool {
	var operation *net.OpError
	var lookup *net.DNSError
	isAbsent := errors.As(err, &operation) && operation.Op == "dial" || errors.As(err, &lookup)
	return isAbsent && !isTimeout(err)
}
