name: CI
on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        level: ["", "--long"]
    # The script takes etcd from Debian. Tests of containers and of failing disks need namespaces and FUSE.
    container: { image: "node:26-bookworm", options: --privileged --init }
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v2
      # The checkout belongs to another user than the container's root, and a test installs the tools from its git URL.
      - run: git config --system --add safe.directory '*'
      - run: bash .ci/run ${{ matrix.level }}

  readme:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
        node: ["26.10", 26, latest]
    runs-on: ${{ matrix.os }}
    defaults:
      run: { shell: bash }
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: "${{ matrix.node }}" }
      - run: node scripts/ensure.mjs
      - run: npx vitest run --maxWorkers=1 test/e2e/docs/readme.test.ts test/e2e/docs/client-examples.test.ts
      # The client reads a private property of Node's HTTP/2 and matches its error texts, which any release may change.
      - run: npx vitest run packages/client/src/connection.test.ts

  # The README's first two commands, in each system's own shell. A release does not wait for this job until it has passed once.
  laptops:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - run: npm run demo
      - run: npm test

  container:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - run: docker build --tag etcd-ts .
      - run: docker run --detach --name etcd etcd-ts
      - run: timeout 60 sh -c 'until docker exec etcd etcdctl endpoint health; do sleep 1; done'
      - run: docker exec etcd etcdctl put foo bar

  # Publishes a tagged version to npm, which accepts this workflow as a trusted publisher: there is no token. The
  # archives go to the release on GitHub.
  release:
    if: startsWith(github.ref, 'refs/tags/v')
    needs: [test, readme, container]
    runs-on: ubuntu-latest
    permissions:
      contents: write
      id-token: write
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo apt-get update && sudo apt-get install --yes qemu-user rpm
      - run: npm run release -- --publish
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md." dist-archives/*
        env: { GH_TOKEN: "${{ github.token }}" }
