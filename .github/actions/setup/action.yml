name: Set up
description: Prepares a Debian 12 container with Rust for the commands of xtask, by adding the other toolchains.
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v6
      with:
        node-version: "26"
    # Only links enter PATH, because the environment has its own OpenSSL and Kerberos tools.
    - shell: bash
      run: |
        micromamba create -y -q --override-channels -c conda-forge -p /opt/tools \
          cmake=4.4 "python=$(cat .python-version)"
        ln -s /opt/tools/bin/{cmake,python3} /usr/local/bin
    # The compilers use Debian's headers and libraries, and their programs find the newer runtimes.
    - shell: bash
      run: |
        micromamba create -y -q --override-channels -c conda-forge -p /opt/gcc gxx_impl_linux-64=16
        rm -r /opt/gcc/x86_64-conda-linux-gnu/sysroot
        flags='--sysroot=/ -B/usr/lib/x86_64-linux-gnu -idirafter /usr/include/x86_64-linux-gnu'
        for name in cc c++ gcc g++; do
          printf '#!/bin/sh\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-%s %s "$@"\n' \
            "$name" "$flags" >"/usr/local/bin/$name"
          chmod +x "/usr/local/bin/$name"
        done
        echo /opt/gcc/lib >/etc/ld.so.conf.d/00-gcc.conf
        ldconfig
    # conda-forge has only an older Maven, which can download the current one.
    - shell: bash
      run: |
        micromamba create -y -q --override-channels -c conda-forge -p /opt/old-maven --no-deps maven
        /opt/old-maven/bin/mvn -q -B dependency:copy -DoutputDirectory=/opt \
          -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin
        tar -xf /opt/apache-maven-3.10.3-bin.tar.gz -C /opt
        ln -s /opt/apache-maven-3.10.3/bin/mvn /usr/local/bin
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        rustup component add clippy rustfmt
        apt-get -qq update
