#!/usr/bin/env bash
# The kernel's VXLAN alone: two hosts with a container's namespace each, and no program or packet filter of ours. So it shows what an overlay can reach on this machine.
# kernel-vxlan.sh TRAFFIC SECONDS prints the Gbit/s between the containers.
set -eu
if [ "${3:-}" != inside ]; then
  exec unshare --mount --net --pid --fork --kill-child --mount-proc --propagation private "$0" "$1" "$2" inside
fi
traffic=$1 seconds=$2 port=9000
mount -t tmpfs none /run
ip link add wire type bridge
ip link set wire up
for n in 1 2; do
  ip netns add "host$n"
  ip netns add "container$n"
  ip link add "wire$n" type veth peer name eth0 netns "host$n"
  ip link set "wire$n" master wire up
  ip -n "host$n" address add "10.1.0.$n/24" dev eth0
  ip -n "host$n" link set eth0 up
  ip -n "host$n" link add overlay type bridge
  ip -n "host$n" link set overlay up
  ip -n "host$n" link add vxlan0 type vxlan id 1 local "10.1.0.$n" dstport 4789 nolearning dev eth0
  ip -n "host$n" link set vxlan0 master overlay up
  bridge -n "host$n" fdb append 00:00:00:00:00:00 dev vxlan0 dst "10.1.0.$((3 - n))"
  ip -n "host$n" link add port type veth peer name eth0 netns "container$n"
  ip -n "host$n" link set port master overlay up
  ip -n "container$n" address add "10.2.0.$n/24" dev eth0
  ip -n "container$n" link set eth0 mtu 1450 up
done
ip netns exec container2 "$traffic" serve "$port" &
# The server listens once it answers.
for _ in $(seq 50); do
  ip netns exec container1 "$traffic" stream "10.2.0.2:$port" 0 >/dev/null 2>&1 && break
  sleep 0.1
done
ip netns exec container1 "$traffic" stream "10.2.0.2:$port" "$seconds"
