package clients

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	kvService = "/etcdserverpb.KV/"
	watchCall = "/etcdserverpb.Watch/Watch"
)

// prefixed puts gRPC's prefix in front of a message, with any length.
func prefixed(length int, message []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(length)), message...)
}

func encoded(message proto.Message) []byte {
	return prefixed(proto.Size(message), must(proto.Marshal(message)))
}

// open sends any bytes as a gRPC request, on a connection of its own. The caller decides whether to read the answer.
func (n *node) open(t *testing.T, path string, body []byte) (*http.Response, error) {
	transport := &http.Transport{TLSClientConfig: n.tlsConfig(), Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 1 << 20}}
	transport.Protocols.SetHTTP2(true)
	transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(transport.CloseIdleConnections)
	request := must(http.NewRequestWithContext(within(t, 3*stuck), "POST", n.url+path, bytes.NewReader(body)))
	request.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	return transport.RoundTrip(request)
}

// call copies the answer to a writer instead of keeping it, and returns its gRPC status.
func (n *node) call(t *testing.T, path string, body []byte, to io.Writer) error {
	response, err := n.open(t, path, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err = io.Copy(to, response.Body); err != nil {
		return err
	}
	field := func(name string) string { return cmp.Or(response.Trailer.Get(name), response.Header.Get(name)) }
	code, err := strconv.Atoi(field("Grpc-Status"))
	if err != nil {
		return fmt.Errorf("HTTP status %d without a gRPC status", response.StatusCode)
	}
	return status.Error(codes.Code(code), must(url.PathUnescape(field("Grpc-Message"))))
}

// frames is an HTTP/2 connection that may break the rules.
type frames struct {
	*http2.Framer
	socket net.Conn
}

func (n *node) dialFrames(t *testing.T) frames {
	socket, err := net.Dial("tcp", n.address)
	check(t, err)
	if config := n.tlsConfig(); config != nil {
		config.ServerName, config.NextProtos = "127.0.0.1", []string{"h2"}
		socket = tls.Client(socket, config)
	}
	t.Cleanup(func() { socket.Close() })
	socket.SetDeadline(time.Now().Add(stuck))
	io.WriteString(socket, http2.ClientPreface)
	f := frames{http2.NewFramer(socket, socket), socket}
	check(t, f.WriteSettings())
	return f
}

func (f frames) begin(stream uint32, path string) error {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":authority", "localhost"},
		{":path", path}, {"content-type", "application/grpc"}, {"te", "trailers"}} {
		encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true})
	}
	return f.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndHeaders: true})
}

// outcome reads until the node ends the connection or answers a ping.
func (f frames) outcome() string {
	for {
		frame, err := f.ReadFrame()
		if failure, ok := err.(net.Error); ok && failure.Timeout() {
			return "stuck"
		} else if err != nil {
			return "closed"
		}
		if end, ok := frame.(*http2.GoAwayFrame); ok {
			return end.ErrCode.String()
		} else if ping, ok := frame.(*http2.PingFrame); ok && ping.IsAck() {
			return "served"
		}
	}
}

// httpGet returns the body of an answer with status 200.
func httpGet(ctx context.Context, config *tls.Config, target string) (string, error) {
	transport := http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	response, err := transport.RoundTrip(must(http.NewRequestWithContext(ctx, "GET", target, nil)))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), cmp.Or(err, unless(response.StatusCode == http.StatusOK, "%s: %s", response.Status, body))
}
