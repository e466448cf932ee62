/** The slow tests of every CI run, by file or scenario. Keep the list short: with `npm test`, it must end within 30 minutes on two cores. */
export const CI_TESTS: readonly string[] = [
  // The two promises (docs/internals/compatibility.md)
  'test/e2e/upgrades/public-interface.test.ts',
  'test/e2e/upgrades/stored-formats.test.ts',
  // A deploy
  'test/e2e/project-file/projects.test.ts',
  // A restore
  'test/e2e/backups/restore-guide.test.ts',
  // A failover
  'copies-failover',
  // An upgrade
  'test/e2e/upgrades/previous-release.test.ts',
]
