package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func uploadCertificateCommand(a *app) *cobra.Command {
	var ch change
	cmd := &cobra.Command{
		Use: "upload FILE...", Short: "Upload a certificate for the panel and the API",
		Long: `Uploads a certificate, its intermediate certificates and its private key, from
one or more files in any order. All nodes then serve it, without a restart, to
clients that ask for one of its DNS names. Clients that connect by a node's
address, or that use DEBVISOR_CACERT, still get the node's own certificate.

It replaces the previous upload, and is listed under the name "uploaded".`,
		Example: "  debvisor certificate upload fullchain.pem privkey.pem\n  debvisor certificate upload combined.pem --plan",
		Args:    atLeastOne("FILE"),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			var in api.CertificateUpload
			for _, name := range args {
				raw, err := readCertificateFile(name)
				if err != nil {
					return err
				}
				in.Files = append(in.Files, raw)
			}
			var row *api.Certificate
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				row, err = c.UploadCertificate(ctx, in, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.result(row, "uploaded the certificate for %s; it expires on %s",
				clean(strings.Join(row.Names, ", ")), row.NotAfter.Local().Format(timeLayout))
		}),
	}
	ch.flags(cmd)
	return cmd
}

// readCertificateFile reads one byte more than the server accepts, so that it can name the limit.
func readCertificateFile(name string) ([]byte, error) {
	if strings.Contains(name, "-----BEGIN") {
		return nil, errors.New("the arguments are the names of files, not their contents")
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("read the certificate: %w", err)
	}
	raw, err := io.ReadAll(io.LimitReader(file, api.CertificateFileBytesMax+1))
	return raw, errors.Join(err, file.Close())
}

func deleteCertificateCommand(a *app) *cobra.Command {
	var ch change
	cmd := &cobra.Command{
		Use: "delete uploaded", Short: "Delete the uploaded certificate and its key",
		Long: `Deletes the certificate of "debvisor certificate upload". Browsers then get an
ACME certificate if there is one, and otherwise the node's own certificate.`,
		Example: "  debvisor certificate delete uploaded",
		Args:    exactly("NAME"), ValidArgs: []string{api.CertificateUploaded},
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if args[0] != api.CertificateUploaded {
				return api.Errorf(api.CodeInvalid, `only the certificate "uploaded" can be deleted`).
					Do("revoke any other with: debvisor certificate revoke NAME")
			}
			planned, err := ch.do(a, func(o ...client.Option) error { return c.DeleteUploadedCertificate(ctx, o...) })
			if err != nil || planned {
				return err
			}
			return a.result(map[string]string{"deleted": args[0]}, "deleted the uploaded certificate")
		}),
	}
	ch.flags(cmd)
	return cmd
}
