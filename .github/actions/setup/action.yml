name: Set up
description: Prepares a Debian 12 container with Rust for the commands of xtask.
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        rustup component add clippy rustfmt
        apt-get -qq update
