# scripts/package defines primacy_version, the files in primacy_root, and the directory of this file as primacy_scripts.
Name: primacy
Version: %{primacy_version}
Release: 1
Summary: Disaster recovery for Redis, Kafka and network endpoints
License: Apache-2.0
Requires(post): shadow-utils

%global __os_install_post %{nil}
%global _build_id_links none

%description
Coordinator nodes at three or more sites agree on the primary of each group,
and make sure that there is never a second writer.

%install
cp -a %{primacy_root}/. %{buildroot}

%post -f %{primacy_scripts}/after-install

%preun -f %{primacy_scripts}/before-removal

%postun -f %{primacy_scripts}/after-removal

%files
%dir /etc/primacy
/usr/bin/primacy
/usr/bin/primacy-canary
/usr/lib/systemd/system/primacy.service
/usr/share/bash-completion/completions/primacy
/usr/share/fish/vendor_completions.d/primacy.fish
/usr/share/zsh/site-functions/_primacy
%doc /usr/share/doc/primacy
%doc /usr/share/man/man1/primacy*.1.gz
