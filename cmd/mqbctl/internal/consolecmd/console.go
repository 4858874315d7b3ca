// Package consolecmd is the command mqbctl console.
package consolecmd

import (
	"fmt"
	"html"
	"io"
	"os"
	"path/filepath"

	"github.com/pkg/browser"
	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/security/auth"
)

// Command returns mqbctl console.
func Command(c *cli.App) *cobra.Command {
	var onlyPrints bool
	var listen string
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Open the web console, signed in",
		Long: fmt.Sprintf(`Print the address of a node's web console, and open it in your browser. The address signs you in with
the role of your token or certificate. It works once, within %.0f minutes, so you can send it to your phone.`, auth.CodeLife.Minutes()),
		Args: cobra.NoArgs,
		RunE: c.WithClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			show := func(address string) error { return showConsole(c, address, onlyPrints) }
			if listen != "" {
				return relayConsole(cmd.Context(), c, cl, listen, show)
			}

			address, err := cl.ConsoleURL(cmd.Context())
			if err != nil {
				return err
			}

			return show(address)
		}),
	}
	cmd.Flags().BoolVar(&onlyPrints, "no-browser", false, "only print the address")
	cmd.Flags().StringVar(&listen, "listen", "", "relay the console to this `address` until interrupted, without TLS: 127.0.0.1:PORT, or :PORT in a container")
	return cmd
}

func showConsole(c *cli.App, address string, onlyPrints bool) error {
	if err := c.Print(map[string]string{"url": address}, func(w io.Writer) { fmt.Fprintln(w, address) }); err != nil {
		return err
	}

	if !onlyPrints && cli.IsTerminal(c.Out) && openInBrowser(address) != nil {
		fmt.Fprintln(c.Err, "No browser has started. Open this address yourself.")
	}

	return nil
}

// openInBrowser passes the address in a private file, since all users of a machine can read command lines.
func openInBrowser(address string) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}

	path := filepath.Join(cache, "mqb", "console.html")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}

	page := `<!doctype html><title>mqb</title><meta http-equiv="refresh" content="0;url=` + html.EscapeString(address) + `">`
	if err := os.WriteFile(path, []byte(page), 0o600); err != nil {
		return err
	}

	browser.Stdout, browser.Stderr = io.Discard, io.Discard
	return browser.OpenFile(path)
}
