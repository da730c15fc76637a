# The programs bundle their libraries, so users get a library's fix only through a release of ours.
version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: monthly
    groups:
      npm:
        patterns: ["*"]
    # The table of dependencies in docs/internals/architecture.md gives the reason.
    ignore:
      - dependency-name: lmdb
      # These types must describe the oldest Node that we support.
      - dependency-name: "@types/node"
        update-types: ["version-update:semver-major"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
