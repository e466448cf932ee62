import { shopEngine } from '../support/shop/shop-engine.ts'
import { scenario } from '../support/scenario.ts'
import { runEveryOperation, runWithKills } from '../support/shop/routine.ts'

scenario('routine-compose', 'no order, job or log line of a shop behind nginx is lost or repeated', async (cleanup) =>
  runEveryOperation(cleanup, { engine: await shopEngine() }),
)

scenario(
  'routine-compose-kills',
  'kills of node processes leave no second writer, orphan or withdrawn secret',
  async (cleanup) => runWithKills(cleanup, { engine: await shopEngine() }),
)
