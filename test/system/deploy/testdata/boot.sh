# Boots systemd in the directory $1, as the first process of new namespaces. $2 becomes /release.
#
# The system has a copy-on-write view of this machine's /usr, without any units, and nothing else of
# it. /proc/sys is read-only, so systemd can't change the kernel's settings.
set -eu
work=$1
root=$work/root

mount -t tmpfs tmpfs "$work"
mkdir "$root" "$work/upper" "$work/scratch"
mount -t tmpfs -o mode=755 tmpfs "$root"
cd "$root"
mkdir -p usr etc/systemd/system/service.d dev proc sys run root srv tmp release var/lib/dpkg var/log var/tmp old
chmod 1777 tmp var/tmp
ln -s usr/bin usr/sbin usr/lib usr/lib64 .
mount -t overlay -o "lowerdir=/usr,upperdir=$work/upper,workdir=$work/scratch" overlay usr
rm -rf usr/lib/systemd/system usr/lib/systemd/system-generators usr/lib/systemd/system-environment-generators
mount --bind -o ro "$2" release

mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev/
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

echo 'root:x:0:0::/root:/bin/sh' >etc/passwd
echo 'root:x:0:' >etc/group
echo '127.0.0.1 localhost' >etc/hosts
printf '[Service]\nStandardOutput=append:/var/log/services\n' >etc/systemd/system/service.d/log.conf
for target in sysinit basic multi-user; do
	printf '[Unit]\nDefaultDependencies=no\n' >etc/systemd/system/$target.target
done

pivot_root . old
umount -l /old
# systemd needs this to pass credentials to a service. No mount is shared with this machine.
mount --make-rshared /
exec env -i container=mqb-test /usr/lib/systemd/systemd --unit=multi-user.target --log-target=null
