destination "login" {
  address = "login.example.com:8443"
}
pool "san" {
  driver = "san"
  san { volume_group = "frozen" }
}
secret_hook "rolling" {
  secrets       = ["app/*"]
  restart_vms   = true
  one_at_a_time = true
}
