package api

// ConsoleSSH is the connection to the SSH server of a guest. It has no tickets.
const ConsoleSSH = "ssh"

// SSHPort is the only port of a guest that the SSH tunnel connects to.
const SSHPort = 22

// SSHTarget is where the SSH tunnel of a VM leads.
type SSHTarget struct {
	Network string `json:"network"` // a NAT or isolated network of the VM
	Address string `json:"address"` // that the cluster assigned to the VM on that network
}
