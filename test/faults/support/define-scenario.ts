/* Unlike scenario.ts, this module leaves the process on the machine's network, which builds need to reach npm. */
import { test } from 'node:test'
import { needsOf, type ScenarioName } from '../../../scripts/fault-scenarios.ts'
import { isLeftOut } from '../../e2e/support/left-out.ts'
import type { Cleanup } from '../../e2e/support/node-process.ts'
import { withCleanup } from '../../support/cleanup.ts'

/** Defines a test that `npm run test:full` may choose. @param run resolves with what it has observed, which is printed */
export function scenario(name: ScenarioName, title: string, run: (cleanup: Cleanup) => Promise<string>): void {
  const missing = needsOf(name).find(isLeftOut)
  test(`${name}: ${title}`, { skip: missing !== undefined && `needs ${missing}` }, async (t) =>
    t.diagnostic(await withCleanup(run)),
  )
}
