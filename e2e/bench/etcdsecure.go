package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/encoding/protowire"
)

// startSecureEtcd starts an etcd that is protected as debvisor is: TLS for clients, mutual TLS between members, and an
// administrator's token in each request. The token is of the default type "simple", which is the cheapest to check.
func startSecureEtcd(ctx context.Context, dir string) (*etcd, error) {
	file := dir + ".pem"
	if err := writeLoopbackCertificate(file); err != nil {
		return nil, err
	}
	transport, err := credentials.NewClientTLSFromFile(file, "")
	if err != nil {
		return nil, err
	}
	authority := dir + "-ca.pem" // etcd refuses a CA file that also has a key
	both, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	certificate, _ := pem.Decode(both)
	if err := os.WriteFile(authority, pem.EncodeToMemory(certificate), 0o600); err != nil {
		return nil, err
	}
	e, err := launchEtcd(ctx, dir, "https", transport, "--cert-file", file, "--key-file", file,
		"--peer-cert-file", file, "--peer-key-file", file, "--peer-trusted-ca-file", authority, "--peer-client-cert-auth")
	if e == nil || err != nil {
		return e, err
	}
	return e, e.enableAuthentication(ctx)
}

// writeLoopbackCertificate writes a self-signed certificate, followed by its key.
func writeLoopbackCertificate(file string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "etcd"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	return os.WriteFile(file, text, 0o600)
}

func (e *etcd) enableAuthentication(ctx context.Context) error {
	password := rand.Text()
	for _, call := range [][]string{{"UserAdd", "root", password}, {"RoleAdd", "root"}, {"UserGrantRole", "root", "root"}, {"AuthEnable"}} {
		if _, err := e.auth(ctx, call[0], call[1:]...); err != nil {
			return err
		}
	}
	if e.put(ctx, 0, 0) == nil {
		return errors.New("etcd accepts a put without a token")
	}
	answer, err := e.auth(ctx, "Authenticate", "root", password)
	if err != nil {
		return err
	}
	_, _, header := protowire.ConsumeField(answer) // header (1), then token (2)
	if header < 0 || header == len(answer) {
		return errors.New("etcd returned no token")
	}
	e.token, _ = protowire.ConsumeString(answer[header+protowire.SizeTag(2):])
	return e.put(ctx, 0, 0)
}

// auth calls a method of etcdserverpb.Auth whose request has strings in the fields from 1.
func (e *etcd) auth(ctx context.Context, method string, fields ...string) ([]byte, error) {
	var req, answer []byte
	for i, field := range fields {
		req = protowire.AppendTag(req, protowire.Number(i+1), protowire.BytesType)
		req = protowire.AppendString(req, field)
	}
	if err := e.conns[0].Invoke(ctx, "/etcdserverpb.Auth/"+method, &req, &answer); err != nil {
		return nil, fmt.Errorf("etcd %s: %w", method, err)
	}
	return answer, nil
}
