#!/bin/sh
# Runs in a Debian tree that has dnf: makes it pass for AlmaLinux, with tiny packages in /srv/base and /srv/docker.
set -eu
package() { # folder, name, version, release, more fields, a file, its text
    cat >/tmp/spec <<END
Name: $2
Version: $3
Release: $4
Summary: stands in
License: none
AutoReqProv: no
$(printf '%b' "${5:-}")
%description
%install
${6:+printf '#!/bin/sh\\n%s\\n' '${7:-}' | install -D /dev/stdin %buildroot$6}
%files
${6:-}
END
    rpmbuild --quiet -bb --define "_rpmdir $1" --define '__os_install_post %nil' /tmp/spec
}

docker=/srv/docker/rhel/9/$(uname -m)/stable
mkdir -p "$docker" /srv/base /etc/yum.repos.d
package "$docker" containerd.io 2.2.0 1.el9
package "$docker" docker-ce-rootless-extras 29.8.20 1.el9
for version in 29.8.20 29.8.3 28.5.2; do
    package "$docker" docker-ce-cli $version 1.el9 'Epoch: 1'
    package "$docker" docker-ce $version 1.el9 \
        'Epoch: 3\nRequires: docker-ce-cli, containerd.io\nRecommends: docker-ce-rootless-extras' \
        /usr/bin/dockerd "echo Docker version $version, build x"
done
gpg --batch --passphrase '' --quick-generate-key packages@example.org rsa2048 sign never
gpg --armor --export >/srv/docker/rhel/gpg
rpmsign --define '_gpg_name packages@example.org' --define '__gpg /usr/bin/gpg' --addsign "$docker"/*/*.rpm
package "$docker" docker-ce-cli 27.0.0 1.el9 'Epoch: 1' # not signed
package "$docker" docker-ce 27.0.0 1.el9 'Epoch: 3'
createrepo_c --quiet "$docker"

for release in 9 10; do
    package /srv/base kernel-core 5.14.0 $release.el9 'Provides: installonlypkg(kernel)'
    package /srv/base kernel-modules-extra 5.14.0 $release.el9 \
        "Provides: installonlypkg(kernel-module)\nRequires: kernel-core = 5.14.0-$release.el9"
done
for version in 1 2 3; do package /srv/base openssl $version 1.el9; done
for version in 1 2; do package /srv/base tzdata $version 1.el9; done
package /srv/base nfs-utils 1 1.el9 '' /usr/sbin/mount.nfs
package /srv/base keepalived 1 1.el9 '' /etc/keepalived/keepalived.conf
createrepo_c --quiet /srv/base
cat >/tmp/updateinfo.xml <<END
<updates><update type="security" status="final"><id>SA-1</id><title>openssl</title><pkglist><collection>
<package name="openssl" epoch="0" version="2" release="1.el9" arch="$(uname -m)"/>
</collection></pkglist></update></updates>
END
modifyrepo_c /tmp/updateinfo.xml /srv/base/repodata

printf 'ID="almalinux"\nVERSION_ID="9.6"\n' >/etc/os-release
printf '[main]\ngpgcheck=1\nbest=True\nskip_if_unavailable=False\n' >/etc/dnf/dnf.conf
printf '[base]\nname=base\nbaseurl=http://127.0.0.1/base\ngpgcheck=0\n' >/etc/yum.repos.d/base.repo
printf '#!/bin/sh\necho "$*" >>/systemctl.log\n' | install /dev/stdin /usr/local/bin/systemctl
printf '#!/bin/sh\ntest ! -e /no-modules\n' | install /dev/stdin /usr/local/bin/modprobe
# Installed long before the boot.
cd /srv/base/*64
SOURCE_DATE_EPOCH=1000000000 rpm --install kernel-core-5.14.0-9.* openssl-1-* tzdata-1-*
