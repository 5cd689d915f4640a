#!/bin/sh
# Turns a fresh Debian tree ($1) into a cloud image whose root partition has the PARTUUID $2.
# Runs as root, outside the tree, as the last step of mmdebstrap. No service is disabled or tuned.
set -eu
root=$1
partition=$2

rm -f "$root/etc/apt/sources.list"
cp -a --no-preserve=ownership "$(dirname "$0")/rootfs/." "$root/"
systemctl --root="$root" --quiet enable systemd-networkd systemd-resolved
echo "PARTUUID=$partition / ext4 rw,discard,errors=remount-ro,x-systemd.growfs 0 1" >"$root/etc/fstab"
printf '127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n' >"$root/etc/hosts"

# grub-install and update-grub need the disk as a block device, so their results are written here instead.
mkdir -p "$root/boot/grub"
cp -r "$root/usr/lib/grub/i386-pc" "$root/boot/grub/"
chroot "$root" grub-mkimage --format=i386-pc --prefix='(hd0,gpt1)/boot/grub' \
    --output=/boot/grub/i386-pc/core.img biosdisk part_gpt ext2
kernel=$(basename "$root"/boot/vmlinuz-*)
options=$(sed -n 's/^GRUB_CMDLINE_LINUX="\(.*\)"$/\1/p' "$root/etc/default/grub")
cat >"$root/boot/grub/grub.cfg" <<END
linux /boot/$kernel root=PARTUUID=$partition ro $options
initrd /boot/initrd.img-${kernel#vmlinuz-}
boot
END

# Every machine makes its own identity.
rm -f "$root"/etc/ssh/ssh_host_* "$root/etc/hostname" "$root/var/lib/dbus/machine-id" \
    "$root/var/lib/systemd/random-seed" "$root/etc/apt/apt.conf.d/99mmdebstrap" \
    "$root/etc/.resolv.conf.systemd-resolved.bak"
: >"$root/etc/machine-id"
ln -sfn ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
rm -rf "$root"/var/lib/apt/lists/* "$root"/var/cache/apt/*
