//go:build e2e

package cluster_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"
	"golang.org/x/crypto/ssh"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// hostShell runs a script in the test's namespaces.
func hostShell(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := exec.Command("bash", append([]string{"-ec", script, "bash"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// privateSystem keeps changes of /etc and /usr in the memory of an isolated test.
func privateSystem(t *testing.T) {
	t.Helper()
	hostShell(t, `mkdir /run/layers; mount -t tmpfs tmpfs /run/layers; mount -t tmpfs tmpfs /var/log
for d in etc usr; do
  mkdir /run/layers/$d{,.work}
  mount -t overlay overlay -o lowerdir=/$d,upperdir=/run/layers/$d,workdir=/run/layers/$d.work /$d
done`)
}

// sshHostScript sets up Debian's stock sshd with root and ada. Scripts stand in for systemd and the package database.
const sshHostScript = `rm -rf /etc/ssh /etc/hosts.deny
(cd "$1"; tar -c etc/pam.d/sshd usr $(ls -d lib 2>/dev/null)) | tar -x --keep-directory-symlink -C /
mkdir -p /etc/ssh/sshd_config.d /run/sshd /run/{ada,root}/.ssh
cp /usr/share/openssh/sshd_config /etc/ssh
echo 'PasswordAuthentication yes' >/etc/ssh/sshd_config.d/50-cloud-init.conf
printf '%s\n' root:x:0:0::/run/root:/bin/sh sshd:x:99:99::/run/sshd:/usr/sbin/nologin ada:x:1000:1000::/run/ada:/bin/sh >/etc/passwd
printf '%s\n' root:x:0: ada:x:1000: >/etc/group
printf '%s:*:20000:0:99999:7:::\n' root ada >/etc/shadow
echo ada:a-long-password | chpasswd -c SHA512
for key in /etc/ssh/ssh_host_ed25519_key /run/key; do ssh-keygen -q -t ed25519 -N '' -f $key; done
cp /run/key.pub /run/root/.ssh/authorized_keys
chown -R ada: /run/ada
printf '#!/bin/sh\n' >/usr/bin/systemctl
printf '#!/bin/sh\necho installed libpam-google-authenticator\n' >/usr/bin/dpkg-query
chmod +x /usr/bin/systemctl`

const (
	authorizeAda = "install -o ada -g ada -m 600 /run/key.pub /run/ada/.ssh/authorized_keys"
	sshDropIn    = "/etc/ssh/sshd_config.d/00-debvisor.conf"
)

func onSSHHost(t *testing.T, run func(t *testing.T, key ssh.AuthMethod)) {
	t.Parallel()
	cache, _ := os.UserCacheDir()
	unpacked := filepath.Join(cache, "debvisor-lab", "sshd")
	if _, err := os.Stat(unpacked); err != nil {
		t.Skip("requires sshd; run: make setup-e2e")
	}
	harness.Isolated(t, func(t *testing.T) {
		privateSystem(t)
		hostShell(t, sshHostScript, unpacked)
		t.Log(hostShell(t, "/usr/sbin/sshd -V"))
		signer, err := ssh.ParsePrivateKey([]byte(hostShell(t, "cat /run/key")))
		if err != nil {
			t.Fatal(err)
		}
		run(t, ssh.PublicKeys(signer))
	})
}

// wantLogin starts sshd with the host's present configuration, and tries to run a command through it.
func wantLogin(t *testing.T, want bool, user string, algorithms ssh.Config, auth ...ssh.AuthMethod) {
	t.Helper()
	server := harness.StartProcess(t, filepath.Join(t.TempDir(), "log"), nil, "/usr/sbin/sshd", "-De", "-o", "ListenAddress=127.0.0.1")
	defer server.Kill()
	harness.Until(t, time.Minute, "sshd listens", func() (bool, string) { return strings.Contains(server.Log(), "listening"), server.Log() })
	conn, err := ssh.Dial("tcp", "127.0.0.1:22",
		&ssh.ClientConfig{Config: algorithms, User: user, Auth: auth, HostKeyCallback: ssh.InsecureIgnoreHostKey()})
	var out []byte
	if err == nil {
		var session *ssh.Session
		if session, err = conn.NewSession(); err == nil {
			out, err = session.Output("id -un")
		}
		err = errors.Join(err, conn.Close())
	}
	if got := string(out) == user+"\n"; got != want {
		t.Errorf("%s signed in: %t, want %t: %v\n%s", user, got, want, err, server.Log())
	}
}

func TestTheSSHProfileHardensARealSSHD(t *testing.T) {
	onSSHHost(t, func(t *testing.T, key ssh.AuthMethod) {
		c := harness.Single(t)
		c.Nodes[0].Configure("host_commands = true\n")
		rollOut := func(hcl, want string) {
			t.Helper()
			hostShell(t, `printf %s "$1" >/run/ssh.hcl`, hcl)
			c.Must("apply", "-f", "/run/ssh.hcl")
			if want == "complete" {
				c.Run("host-config", "promote", "ssh") // retries content that was refused
			}
			if got := c.Run("host-config", "status", "ssh", "--wait", "-o", "json"); !strings.Contains(got.Stdout, want) ||
				(got.Status == 0) != (want == "complete") {
				t.Fatalf("want %q: %s", want, got)
			}
		}
		usual, password := ssh.Config{}, ssh.Password("a-long-password")
		weakLogins := func(want bool) {
			t.Helper()
			wantLogin(t, want, "root", usual, key)
			wantLogin(t, want, "ada", usual, password)
			wantLogin(t, want, "ada", ssh.Config{Ciphers: []string{"aes128-ctr"}}, key, password)
			wantLogin(t, want, "ada", ssh.Config{KeyExchanges: []string{"ecdh-sha2-nistp256"}}, key, password)
		}
		plain, withCode := c.Must("host-config", "profile", "ssh", "--totp=false").Stdout, c.Must("host-config", "profile", "ssh").Stdout
		rollOut(plain, "nobody could sign in over SSH (ada: no usable authorized key)")
		weakLogins(true)
		hostShell(t, authorizeAda)
		rollOut(plain, "complete")
		weakLogins(false)
		rollOut(withCode, "ada: no TOTP secret")
		wantLogin(t, true, "ada", usual, key)

		secret := hostShell(t, `cd /run/ada; echo -1 | google-authenticator -tdfqu -w 3 -Q none -s .google_authenticator >/dev/null
chown ada .google_authenticator; head -1 .google_authenticator`)
		rollOut(withCode, "complete")
		code := func(age time.Duration) ssh.AuthMethod {
			return ssh.KeyboardInteractive(func(_, _ string, questions []string, _ []bool) ([]string, error) {
				digits, err := totp.GenerateCode(secret, time.Now().Add(-age))
				return []string{digits}[:len(questions)], err
			})
		}
		wantLogin(t, false, "ada", usual, key)
		wantLogin(t, false, "ada", usual, code(0))
		wantLogin(t, false, "ada", usual, key, code(time.Hour))
		wantLogin(t, true, "ada", usual, key, code(0))
		rollOut(`host_config "ssh" {}`, "complete")
		weakLogins(true)
	})
}

func TestTheSSHLockoutCheckAgreesWithSSHD(t *testing.T) {
	onSSHHost(t, func(t *testing.T, key ssh.AuthMethod) {
		_, dropIn, _ := strings.Cut(harness.Run(t, nil, "host-config", "profile", "ssh", "--totp=false").Stdout, "<<-EOT")
		dropIn, _, _ = strings.Cut(dropIn, "EOT")
		hostShell(t, authorizeAda+`; echo "$1" >/run/new; tar -cPf /run/stock.tar /etc/{ssh,passwd,shadow} /run/ada`, dropIn)
		check := func(change, refusal string) {
			t.Helper()
			hostShell(t, `rm -r /etc/ssh; tar -xPf /run/stock.tar; cd /run/ada/.ssh; add() { printf '%s\n' "$@" >>/etc/ssh/sshd_config; }; `+change)
			got := harness.Run(t, nil, "host-config", "check-ssh", "/run/new")
			if (got.Status == 0) != (refusal == "") || !strings.Contains(strings.Join(strings.Fields(got.String()), " "), refusal) {
				t.Errorf("after %s, want the refusal %q: %s", change, refusal, got)
			}
		}
		check("add 'Nonsense yes'", "Bad configuration option")
		check("sed -i /^Include/d /etc/ssh/sshd_config", "would ignore")
		check("echo PermitRootLogin yes >/etc/ssh/sshd_config.d/00-a.conf", "earlier PermitRootLogin")
		for _, c := range [][2]string{
			{"add 'PermitRootLogin yes' 'AllowUsers a*@127.0.0.1' 'Match Address 10.0.0.0/8' 'DenyUsers ada'", ""},
			{"chmod g+w . *; usermod -L ada", ""},
			{"mv authorized_keys /etc/ssh/ada; add 'AuthorizedKeysFile /etc/ssh/%u'", ""},
			{"ssh-keygen -kf /run/krl /etc/ssh/*.pub; add 'RevokedKeys /run/krl'", ""},
			{"ssh-keygen -kf /run/krl /run/key.pub; add 'RevokedKeys /run/krl'", "no usable"},
			{"add 'RevokedKeys /run/key.pub'", "no usable"},
			{`sed -i 's/^/command="true" /' *`, "no usable"},
			{"sed -i 's/^/#/' *", "no usable"},
			{"chown root *", "cannot read"},
			{"chmod 777 ..", "other users can write"},
			{"add 'AllowUsers root'", "AllowUsers"},
			{"add 'DenyGroups ad?'", "DenyGroups"},
			{"add 'Match Group ada' 'ForceCommand true'", "ForceCommand"},
			{"add 'Match User ada' 'AuthenticationMethods publickey,publickey'", "AuthenticationMethods"},
			{"chage -E 1 ada", "expired"},
			{"chage -d 0 ada", "expired"},
			{"usermod -s /usr/sbin/nologin ada", "only root"},
		} {
			check(c[0], c[1])
			hostShell(t, "cp /run/new "+sshDropIn)
			wantLogin(t, c[1] == "", "ada", ssh.Config{}, key)
		}
	})
}
