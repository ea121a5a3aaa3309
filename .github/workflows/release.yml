name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/ci.yml
  build:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchain
      - name: Check that the tag names the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup component add llvm-tools
      - run: scripts/package
        env:
          DIST_PGO: required
      - run: scripts/stages/wheel-check
      - name: Collect the files
        run: |
          mkdir dist
          cp target/archive/*.tar.gz target/debian/*.deb target/wheels/warlock_server-*.whl dist
      - name: Add the clients, which are the same on every platform
        if: matrix.architecture == 'amd64'
        run: |
          cp target/wheels/warlock_client-*.whl dist
          scripts/web.sh --pack dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.architecture }}
          path: dist
  image:
    # This job is the first that publishes.
    needs: [test, build]
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: dist-${{ matrix.architecture }}
          path: dist
      - name: Build and push the image
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$ARCHITECTURE
          docker build --file config/Dockerfile --tag "$image" dist
          docker run --rm "$image" --version
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker push "$image"
  publish:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - name: Add the chart and the checksums
        run: |
          helm package config/helm --destination dist
          cd dist
          sha256sum -- *.tar.gz *.deb *.tgz *.whl >SHA256SUMS
      - name: Give both images one name
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker buildx imagetools create --tag "$image" "$image"-{amd64,arm64}
      - name: Draft the release
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag dist/*
