# Builds with plain cargo on arm64 and macOS, runs a first job, and packs the server for pip and npm.
# It publishes nothing.
name: Platforms

on:
  push:
    branches: [main]
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    name: ${{ matrix.platform }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-arm64, runner: ubuntu-24.04-arm }
          - { platform: darwin-arm64, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    env:
      BOSINGAK_PUBLIC_URL: ${{ vars.BOSINGAK_PUBLIC_URL }}
      CARGO_PROFILE_RELEASE_DEBUG: "false"
      CARGO_PROFILE_RELEASE_STRIP: symbols
      # Without it, C++ is compiled for the runner's own version of macOS.
      MACOSX_DEPLOYMENT_TARGET: "13.0"
      RUSTUP_TOOLCHAIN: "1.95"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - if: runner.os == 'Linux'
        run: scripts/install-tools compilers
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo build --locked --release --bin bosingakd --bin bosingak --bin bosingak-executor
      - run: tests/platforms/check-native target/release dist
      - uses: actions/upload-artifact@v4
        with:
          name: bosingak-server-${{ matrix.platform }}
          path: dist
          compression-level: 0
          if-no-files-found: error
