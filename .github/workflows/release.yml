# Not for the first release: a trusted publisher can only be added to a package that exists. See docs/internals/releases.md.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

concurrency: release

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  portable:
    uses: ./.github/workflows/portable.yml

  publish:
    needs: [ci, portable]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    permissions:
      contents: read
      # For provenance and trusted publishing.
      id-token: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 24
          package-manager-cache: false
      - run: npm ci
      # npm expands the variable when it reads the file. With trusted publishing, the secret can be empty.
      - run: npm config set "$(npm config get registry | sed 's/^https://'):_authToken" "\${NPM_TOKEN}"
      - run: npm run release -- --publish
        env:
          NPM_CONFIG_PROVENANCE: 'true'
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
