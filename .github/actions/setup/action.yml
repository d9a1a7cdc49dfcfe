name: Set up
description: Prepares a Debian 12 container with Rust for the commands of xtask.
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
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        rustup component add clippy rustfmt
        apt-get -qq update
