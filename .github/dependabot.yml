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
    # The table of dependencies in docs/internals/architecture.md gives the reasons.
    ignore:
      - dependency-name: lmdb
      - dependency-name: "@aws-sdk/client-s3"
      - dependency-name: "@peculiar/x509"
        update-types: ["version-update:semver-major"]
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
