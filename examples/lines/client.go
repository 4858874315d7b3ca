package lines

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// client connects and reads files through its site, so that the operator's limits apply.
type client struct {
	config *Config
	site   connectors.Site
}

type connection struct {
	client
	net.Conn
	answers *bufio.Reader
}

func (c client) connect(ctx context.Context) (*connection, error) {
	conn, err := c.site.Dial(ctx, c.config.Address, c.config.TLS)
	if err != nil {
		return nil, err
	}

	return &connection{c, conn, bufio.NewReaderSize(conn, 64<<10)}, nil
}

func (c *connection) logIn(ctx context.Context, prefix string, log *slog.Logger) (err error) {
	c.config.TLS.WarnInsecure(log, "lines")
	token := c.config.Login
	if c.config.File != "" {
		if token, err = c.site.ReadSecret(c.config.File); err != nil {
			return connectors.Permanent(fmt.Errorf("login_file: %w", err), "")
		}
	}

	log.Info("logging in", "token", token) // a Secret prints as ***
	return c.send(ctx, []byte(prefix+token.Reveal()))
}

// ask returns an answer that is valid until the next call. After a connection error, mqb tries again.
func (c *connection) ask(ctx context.Context, line []byte) ([]byte, error) {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := fmt.Fprintf(c, "%s\n", line); err != nil {
		return nil, connectors.Connection(err)
	}

	// A line without its end is an error, so a broken connection can't shorten a record.
	answer, err := c.answers.ReadSlice('\n')
	if err != nil {
		return nil, connectors.Connection(fmt.Errorf("the server did not answer: %w", err))
	}

	return answer[:len(answer)-1], nil
}

func (c *connection) send(ctx context.Context, line []byte) error {
	answer, err := c.ask(ctx, line)
	if err == nil && string(bytes.TrimSpace(answer)) != "ok" {
		return c.refusal(answer)
	}

	return err
}

// refusal stops the partition. It is masked, because the server may quote the token.
func (c *connection) refusal(answer []byte) error {
	return c.site.MaskError(connectors.Permanent(fmt.Errorf("the server says: %s", answer), ""))
}
