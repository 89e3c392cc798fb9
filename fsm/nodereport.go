package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// NodeReport is the body of node.report.
type NodeReport struct {
	Node       string             `json:"node"`
	Epoch      uint64             `json:"epoch"`
	Hypervisor api.HypervisorInfo `json:"hypervisor"`
	Capacity   api.Capacity       `json:"capacity"`
	CPUModels  []string           `json:"cpu_models,omitzero"`
	Pools      []api.PoolStatus   `json:"pools,omitzero"`
	Network    api.NodeNetwork    `json:"network,omitzero"`

	CPUFeatures []string `json:"cpu_features,omitzero" since:"2"`

	Hardware api.NodeHardware `json:"hardware,omitzero" since:"2"`

	Resources api.NodeResources `json:"resources,omitzero" since:"3"`

	MachineTypes     []string `json:"machine_types,omitzero" since:"5"`
	MigrationBlocker string   `json:"migration_blocker,omitzero" since:"5"`

	Encryption api.NodeEncryption `json:"encryption,omitzero" since:"5"`

	// Version is the agent's release if it has changed. An agent that takes over VMs under a lease does not register.
	Version string `json:"version,omitzero" since:"6"`
	// Address is the node's address if it has changed, for the same reason.
	Address string `json:"address,omitzero" since:"7"`
}

// PoolsPerNodeMax bounds what a node reports of its pools.
const PoolsPerNodeMax = 64

// ReportNode records what a node found on its machine.
var ReportNode = transition("node.report", Nodes, func(tx *Tx, in NodeReport) (*api.Node, *api.Error) {
	have, err := liveNode(tx, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	if len(in.Pools) > PoolsPerNodeMax {
		return nil, api.Errorf(api.CodeLimit, "reports %d pools", len(in.Pools)).Allow("at most %d", PoolsPerNodeMax).On(api.KindNode, in.Node)
	}
	if len(in.CPUModels) > api.CPUModelsMax {
		return nil, api.Errorf(api.CodeLimit, "lists %d CPU models", len(in.CPUModels)).Allow("at most %d", api.CPUModelsMax).On(api.KindNode, in.Node)
	}
	for _, model := range in.CPUModels {
		if err := api.CheckCPUModel("cpu_models", model); err != nil {
			return nil, err.On(api.KindNode, in.Node)
		}
	}
	invalid := func(name string) bool { return api.CheckCPUModel("", name) != nil }
	if len(in.CPUFeatures) > api.CPUFeaturesMax || slices.ContainsFunc(in.CPUFeatures, invalid) {
		return nil, api.Invalid("cpu_features", "are not valid").Allow("at most %d names", api.CPUFeaturesMax).On(api.KindNode, in.Node)
	}
	if c := in.Capacity; c.CPUs < 0 || c.CPUs > NodeCPUsMax || c.MemoryBytes < 0 || c.MemoryBytes > NodeMemoryMax {
		return nil, api.Invalid("capacity", "is %d CPUs and %d bytes", c.CPUs, c.MemoryBytes).
			Allow("0 to %d CPUs and 0 to %d bytes", NodeCPUsMax, NodeMemoryMax).On(api.KindNode, in.Node)
	}
	if err := checkResources(&in.Resources); err != nil {
		return nil, err.On(api.KindNode, in.Node)
	}
	n := *have
	h := in.Hypervisor
	h.Driver, h.Acceleration = api.CleanText(h.Driver, api.NameLengthMax), api.CleanText(h.Acceleration, api.NameLengthMax)
	h.Version, h.Reason = api.CleanText(h.Version, api.TextLengthMax), api.CleanText(h.Reason, api.TextLengthMax)
	h.MachineUUID = api.CleanText(h.MachineUUID, api.NameLengthMax)
	h.CPUVendor = api.CleanText(h.CPUVendor, api.NameLengthMax)
	h.Architecture, h.CPUModel = api.CleanText(h.Architecture, api.NameLengthMax), api.CleanText(h.CPUModel, api.NameLengthMax)
	n.Hypervisor, n.Capacity, n.Pools, n.CPUModels = h, in.Capacity, slices.Clone(in.Pools), in.CPUModels
	n.Capacity.ReservedBytes = min(max(in.Capacity.ReservedBytes, 0), in.Capacity.MemoryBytes)
	n.CPUFeatures = in.CPUFeatures
	n.Resources = in.Resources
	if in.Version != "" {
		n.Version = api.CleanText(in.Version, api.NameLengthMax)
	}
	if in.Address != "" {
		n.Address = in.Address
		if err := n.Validate(); err != nil {
			return nil, api.AsError(err).OnMissing(api.KindNode, n.Name)
		}
	}
	n.MachineTypes = cleanNames(in.MachineTypes, api.MachineTypesMax)
	n.MigrationBlocker = api.CleanText(in.MigrationBlocker, api.TextLengthMax)
	n.Hardware = api.NodeHardware{Sockets: min(max(in.Hardware.Sockets, 0), NodeCPUsMax), Cores: min(max(in.Hardware.Cores, 0), NodeCPUsMax),
		Fingerprint: api.CleanText(in.Hardware.Fingerprint, api.NameLengthMax)}
	for i := range n.Pools {
		p := &n.Pools[i]
		p.Warning, p.FencesText = api.CleanText(p.Warning, api.TextLengthMax), api.CleanText(p.FencesText, api.TextLengthMax)
		p.Pool, p.Reason = api.CleanText(p.Pool, api.NameLengthMax), api.CleanText(p.Reason, api.TextLengthMax)
		p.TotalBytes, p.FreeBytes = max(0, p.TotalBytes), max(0, p.FreeBytes)
		p.Encryption = api.CleanText(p.Encryption, api.NameLengthMax)
		p.Mount = cleanMount(p.Mount)
	}
	n.Encryption = cleanEncryption(in.Encryption)
	n.HostClass = api.ClassWithStorage(have.Class(), fences(n.Pools))
	n.Network = cleanNetwork(in.Network)
	return Nodes.put(tx, n), nil
}).forAgents()

// cleanNetwork bounds what a node found of its network. It shares no slice
// with what it was made from.
func cleanNetwork(in api.NodeNetwork) api.NodeNetwork {
	name := func(s string) string { return api.CleanText(s, api.NameLengthMax) }
	out := api.NodeNetwork{Stateful: in.Stateful, Reason: api.CleanText(in.Reason, api.TextLengthMax)}
	out.OverlayAddress = name(in.OverlayAddress)
	out.UnderlayType = name(in.UnderlayType)
	out.UnderlayMTU = min(max(in.UnderlayMTU, 0), api.MTUMax)
	for _, b := range in.Bridges[:min(len(in.Bridges), api.NodeBridgesMax)] {
		bridge := api.BridgeStatus{Name: name(b.Name)}
		for _, u := range b.Uplinks[:min(len(b.Uplinks), api.NodeBridgesMax)] {
			bridge.Uplinks = append(bridge.Uplinks, name(u))
		}
		out.Bridges = append(out.Bridges, bridge)
	}
	for _, d := range in.Devices[:min(len(in.Devices), api.NodeDevicesMax)] {
		out.Devices = append(out.Devices, name(d))
	}
	for _, p := range in.Problems[:min(len(in.Problems), api.NodeProblemsMax)] {
		out.Problems = append(out.Problems, api.NetworkProblem{Network: api.CleanText(p.Network, 2*api.NameLengthMax+1), Reason: api.CleanText(p.Reason, api.TextLengthMax)})
	}
	return out
}

// What one machine has at most. Placement multiplies it by the overcommit: the
// product must stay an integer that every architecture computes alike.
const (
	NodeCPUsMax   = 1 << 20
	NodeMemoryMax = 1 << 53 // bytes
)
