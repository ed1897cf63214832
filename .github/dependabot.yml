# Matches its schema, but has not yet run on GitHub. See "Dependency updates" in docs/internals/releasing.md.
# Updates are grouped, because each pull request costs a long build. The cooldown gives a bad release time to be withdrawn.
version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    # A new requirement needs `cargo xtask generate`, and Arrow and DataFusion must move together.
    versioning-strategy: lockfile-only
    groups:
      crates: {patterns: ["*"]}
  - package-ecosystem: npm
    directory: /ui
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      ui: {update-types: [minor, patch]}
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      actions: {patterns: ["*"]}
