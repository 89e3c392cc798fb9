package plugins

// What qemu-img says is read by these.
var (
	SameDisk        = sameDisk
	ReadMeasurement = readMeasurement
)
