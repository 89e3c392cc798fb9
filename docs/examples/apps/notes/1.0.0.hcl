# A small VM with a data volume

variable "memory" {
  type        = string
  default     = "128MiB"
  description = "Memory size"
}

volume "data" {
  name = "${var.name}-data"
  pool = "local"
  size = "64MiB"
}

vm "server" {
  name   = var.name
  cpus   = 1
  memory = var.memory
  disk "data" { volume = "${var.name}-data" }
}

output "console" { value = "debvisor vm console ${var.name}" }
