import '../../e2e/support/own-network.ts'
import { scenario } from '../support/scenario.ts'
import { runEveryOperation, runWithKills } from '../support/shop/routine.ts'

scenario('routine-operations', 'no order, job or log line of a shop is lost or repeated', (cleanup) =>
  runEveryOperation(cleanup, {}),
)

scenario('routine-remote-database', 'no order, job or log line is lost or repeated across nodes', (cleanup) =>
  runEveryOperation(cleanup, { isDatabaseRemote: true }),
)

scenario('routine-kills', 'kills of node processes leave no second writer, orphan or withdrawn secret', (cleanup) =>
  runWithKills(cleanup, { isDatabaseRemote: true }),
)
