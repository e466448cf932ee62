import { controlStoreSuite } from '../../contract/control-store.ts'
import { openVault, world } from './support.ts'

controlStoreSuite('The vault', async () => {
  const vault = await openVault(world())
  return { store: vault.store, close: () => vault.stop() }
})
