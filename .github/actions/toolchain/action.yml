name: Toolchain
description: Prepares a Debian 12 container, the platform that Warlock is tested on.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    # scripts/setup uses it for Redis 8 and Valkey.
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
