# The client and the witness. The image has no libvirt or QEMU, so it runs no VMs. Build it with make image.
FROM debian:13-slim
RUN apt-get update && apt-get upgrade -y && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --create-home debvisor && install -d -o debvisor -g debvisor -m 700 /var/lib/debvisor
COPY bin/debvisor /usr/bin/debvisor
USER 10001
EXPOSE 7443/tcp 7443/udp
ENTRYPOINT ["/usr/bin/debvisor"]
