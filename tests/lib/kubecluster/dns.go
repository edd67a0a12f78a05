package kubecluster

import (
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// startDNS serves the A records of Services, SERVICE.NAMESPACE.svc.cluster.local, in place of CoreDNS.
// Headless Services have no records.
func (c *Cluster) startDNS(t testing.TB) {
	conn, err := net.ListenPacket("udp", HostAddress+":53")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() {
		conn.Close()
		wg.Wait()
	})

	wg.Go(func() {
		buf := make([]byte, 1500)
		for {
			n, client, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			var query dnsmessage.Message
			if query.Unpack(buf[:n]) != nil || len(query.Questions) != 1 {
				continue
			}
			wg.Go(func() {
				if packet, err := c.answer(query).Pack(); err == nil {
					_, _ = conn.WriteTo(packet, client) // the client retries
				}
			})
		}
	})
}

func (c *Cluster) answer(query dnsmessage.Message) *dnsmessage.Message {
	question := query.Questions[0]
	response := &dnsmessage.Message{
		ID: query.ID, Response: true, Authoritative: true, RecursionAvailable: true,
		Questions: query.Questions,
	}

	address, found := c.resolve(question.Name.String())
	switch {
	case !found:
		response.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA:
		response.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET},
			Body:   &dnsmessage.AResource{A: address.As4()},
		}}
	}
	return response
}

func (c *Cluster) resolve(name string) (address netip.Addr, found bool) {
	name, inCluster := strings.CutSuffix(name, ".svc.cluster.local.")
	labels := strings.Split(name, ".")
	if !inCluster || len(labels) != 2 {
		return netip.Addr{}, false
	}
	service, err := c.Service(labels[1], labels[0])
	if err != nil {
		return netip.Addr{}, false
	}
	address, err = netip.ParseAddr(service.Spec.ClusterIP)
	return address, err == nil
}
