//go:build helm

package helm

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/dns/dnsmessage"
)

const serviceDomain = ".svc.cluster.local"

var subnetCount, interfaceCount atomic.Int32

// subnet is a bridge with a /24 network. Packets are not forwarded between subnets.
type subnet struct {
	number    int32
	addresses atomic.Int32
}

func newSubnet(t *testing.T) *subnet {
	s := &subnet{number: subnetCount.Add(1)}
	run(t, "ip", "link", "add", s.bridge(), "type", "bridge")
	// A bridge would otherwise take its address from its ports, which come and go.
	run(t, "ip", "link", "set", s.bridge(), "address", fmt.Sprintf("02:00:00:00:00:%02x", s.number), "up")
	return s
}

func (s *subnet) bridge() string { return fmt.Sprint("br", s.number) }

// newAddress returns an unused address. As in Kubernetes, a restarted pod gets a new one.
func (s *subnet) newAddress() string { return fmt.Sprintf("10.0.%d.%d", s.number, s.addresses.Add(1)) }

// addLocalAddress returns a new address on which the test can listen.
func (s *subnet) addLocalAddress(t *testing.T) string {
	ip := s.newAddress()
	run(t, "ip", "address", "add", ip+"/24", "dev", s.bridge())
	return ip
}

// sandbox is a process that holds the network namespace of a pod's containers.
type sandbox struct {
	pid   string
	close func()
}

// newSandbox starts a process that exits when its input is closed, and so cannot outlive the test.
func newSandbox(t *testing.T) *sandbox {
	cmd := exec.Command("cat")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	input, err := cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	return &sandbox{strconv.Itoa(cmd.Process.Pid), sync.OnceFunc(func() { _, _ = input.Close(), cmd.Wait() })}
}

// attach connects the network namespace of a process to the subnet.
func (s *subnet) attach(t *testing.T, pid, ip string) {
	name := fmt.Sprint("veth", interfaceCount.Add(1))
	run(t, "ip", "link", "add", name, "master", s.bridge(), "up", "type", "veth", "peer", "name", "eth0", "netns", pid)
	run(t, "nsenter", "--target", pid, "--net", "sh", "-c",
		"ip address add "+ip+"/24 dev eth0 && ip link set eth0 up && ip link set lo up")
}

// service is a Service with its allocated address.
type service struct {
	serviceSpec
	ip string // Empty if the Service is headless.
}

// endpoints returns the pods to which a Service leads.
func (c *cluster) endpoints(name string) (pods []*pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.services[name]
	if s == nil {
		return nil
	}
	for _, p := range c.pods {
		selected := s.PublishNotReadyAddresses || p.ready.Load() && !p.terminating.Load()
		for key, value := range s.Selector {
			selected = selected && p.labels[key] == value
		}
		if selected {
			pods = append(pods, p)
		}
	}
	return pods
}

// applyService creates or updates a Service. A load balancer gets the DNS name of its external-dns
// annotation.
func (c *cluster) applyService(t *testing.T, o object) {
	name, spec := o.Metadata.Name, specOf[serviceSpec](t, o)
	ip, exists := c.serviceIPs[name]
	if !exists && spec.ClusterIP != "None" {
		ip = c.internal.addLocalAddress(t)
		for _, port := range spec.Ports {
			c.proxy(t, ip, port.Port, name, port.Port)
			switch spec.Type {
			case "NodePort":
				c.proxy(t, c.nodeIP, port.NodePort, name, port.Port)
			case "LoadBalancer":
				balancer := c.external.addLocalAddress(t)
				host := o.Metadata.Annotations["external-dns.alpha.kubernetes.io/hostname"]
				c.publicHosts += balancer + " " + host + "\n"
				c.proxy(t, balancer, port.Port, name, port.Port)
			}
		}
	}
	c.serviceIPs[name] = ip
	c.mu.Lock()
	defer c.mu.Unlock()
	c.services[name] = &service{spec, ip}
}

// proxy forwards each connection to a random endpoint of a Service, as kube-proxy does.
func (c *cluster) proxy(t *testing.T, ip string, port int, service string, targetPort int) {
	listener, err := net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
	require.NoError(t, err)
	c.t.Cleanup(func() { _ = listener.Close() })
	forward := func(client net.Conn) {
		defer client.Close()
		pods := c.endpoints(service)
		if len(pods) == 0 {
			return
		}
		server, err := net.Dial("tcp", net.JoinHostPort(pods[rand.IntN(len(pods))].ip, strconv.Itoa(targetPort)))
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			_, _ = io.Copy(server, client)
		}()
		_, _ = io.Copy(client, server)
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go forward(client)
		}
	}()
}

// resolve returns the addresses of an absolute name, following Kubernetes' DNS specification.
func (c *cluster) resolve(name string) (ips []string) {
	name, ok := strings.CutSuffix(name, "."+namespace+serviceDomain+".")
	if !ok {
		return nil
	}
	host, serviceName, isPod := strings.Cut(name, ".")
	if !isPod {
		serviceName = name
	}
	c.mu.Lock()
	s := c.services[serviceName]
	c.mu.Unlock()
	if s != nil && s.ip != "" && !isPod {
		return []string{s.ip}
	}
	for _, p := range c.endpoints(serviceName) {
		if !isPod || p.name == host && p.subdomain == serviceName {
			ips = append(ips, p.ip)
		}
	}
	return ips
}

// serveDNS responds to queries until the connection is closed.
func (c *cluster) serveDNS(conn net.PacketConn) {
	for buffer := make([]byte, 1500); ; {
		n, client, err := conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buffer[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		q := m.Questions[0]
		ips := c.resolve(q.Name.String())
		m.Response, m.Authoritative, m.RecursionAvailable, m.Additionals = true, true, true, nil
		if len(ips) == 0 {
			m.RCode = dnsmessage.RCodeNameError
		}
		for _, ip := range ips {
			if q.Type == dnsmessage.TypeA {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
					Body:   &dnsmessage.AResource{A: netip.MustParseAddr(ip).As4()},
				})
			}
		}
		if response, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(response, client)
		}
	}
}
