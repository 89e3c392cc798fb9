// Package reals3 runs SeaweedFS for tests, as an S3 server with object lock on the loopback network.
package reals3

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	accessKey, secretKey = "tests", "secret-of-tests"
	startTimeout         = 2 * time.Minute
	probeTimeout         = 5 * time.Second
	startsMax            = 5 // another process may take a port before the server does
)

// Server is a running server.
type Server struct {
	Address    string // HOST:PORT, without TLS
	Credential string // ACCESS_KEY:SECRET_KEY, with all permissions
	Client     *minio.Client

	process *harness.Process
	t       testing.TB
}

// Start runs a server until the test ends. It skips the test unless weed is on the PATH or make setup-s3 has fetched it.
func Start(t testing.TB) *Server {
	t.Helper()
	program, err := exec.LookPath("weed")
	if err != nil {
		fetched, _ := filepath.Glob(filepath.Join(harness.Root(t), "bin", "seaweedfs-*", "bin", "weed")) // the pattern is valid
		if len(fetched) == 0 {
			t.Skip("requires SeaweedFS: put weed on the PATH, or install micromamba and run make setup-s3")
		}
		program = fetched[len(fetched)-1]
	}
	s := &Server{Credential: accessKey + ":" + secretKey, t: t}
	for range startsMax {
		if s.run(program) {
			return s
		}
	}
	t.Fatalf("%s does not start: %s", program, s.process.Log())
	return nil
}

// Bucket creates a bucket, with object lock or without versioning, and returns its URL for a backup store.
func (s *Server) Bucket(name string, lock bool) string {
	s.t.Helper()
	s.check(s.Client.MakeBucket(s.t.Context(), name, minio.MakeBucketOptions{ObjectLocking: lock}))
	return "s3+http://" + s.Address + "/" + name
}

// HideAll deletes every object of a bucket by name. With versioning, that puts a delete marker on each.
func (s *Server) HideAll(bucket string) {
	s.t.Helper()
	keys := map[string]bool{}
	for o := range s.Client.ListObjectsIter(s.t.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		s.check(o.Err)
		keys[o.Key] = true
	}
	for key := range keys {
		if !strings.HasSuffix(key, "/") {
			s.check(s.Client.RemoveObject(s.t.Context(), bucket, key, minio.RemoveObjectOptions{}))
		}
	}
}

// Kill ends the server.
func (s *Server) Kill() { s.process.Kill() }

// run starts the server on free ports, and reports whether it accepts an object.
func (s *Server) run(program string) bool {
	s.t.Helper()
	dir := s.t.TempDir()
	config := filepath.Join(dir, "s3.json")
	s.check(os.WriteFile(config, fmt.Appendf(nil, `{"identities": [{"name": "tests", "credentials": [{"accessKey": %q, "secretKey": %q}],
		"actions": ["Admin", "Read", "Write", "List", "Tagging"]}]}`, accessKey, secretKey), 0o600))
	args := []string{"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.peers=none", "-master.volumeSizeLimitMB=256", "-volume.max=200", "-volume.minFreeSpace=0",
		"-s3", "-s3.config=" + config, "-s3.port.iceberg=0",
		"-s3.localSocket=" + filepath.Join(dir, "s3.sock"), "-filer.localSocket=" + filepath.Join(dir, "filer.sock")}
	var reserved []net.Listener
	for _, service := range []string{"master", "volume", "filer", "s3"} {
		for _, flag := range []string{"port.grpc", "port"} {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			s.check(err)
			port := l.Addr().(*net.TCPAddr).Port
			reserved, args = append(reserved, l), append(args, fmt.Sprintf("-%s.%s=%d", service, flag, port))
			s.Address = l.Addr().String() // the last is that of S3
			// No flag moves the socket that the server creates for a gRPC port.
			s.t.Cleanup(func() { _ = os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", service, port)) })
		}
	}
	for _, l := range reserved {
		s.check(l.Close())
	}
	var err error
	s.Client, err = minio.New(s.Address, &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, ""), MaxRetries: 1})
	s.check(err)
	s.process = harness.StartProcess(s.t, filepath.Join(dir, "log"), []string{"HOME=" + dir}, program, args...)
	for deadline := time.Now().Add(startTimeout); time.Now().Before(deadline); {
		select {
		case <-s.process.Ended():
			return false
		case <-time.After(200 * time.Millisecond): // between two probes
		}
		if s.ready() {
			return true
		}
	}
	s.Kill()
	return false
}

func (s *Server) ready() bool {
	ctx, cancel := context.WithTimeout(s.t.Context(), probeTimeout)
	defer cancel()
	_ = s.Client.MakeBucket(ctx, "probe", minio.MakeBucketOptions{}) // an earlier probe may have created it
	_, err := s.Client.PutObject(ctx, "probe", "probe", strings.NewReader("probe"), 5, minio.PutObjectOptions{})
	return err == nil
}

func (s *Server) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("S3 server: %v", err)
	}
}
