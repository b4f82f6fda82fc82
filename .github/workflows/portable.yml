name: Portable tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
        node: [20, 24]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - run: npm ci
      - run: npm run test:portable
      - run: npm run demo
      # On Linux, all tests must run. On macOS, they skip what the runner lacks.
      - run: sudo apt-get update && sudo apt-get install --yes redis-server
        if: runner.os == 'Linux'
      - run: npm test
        if: runner.os != 'Windows'
