import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import type { NodeConfig } from '../../config/index.ts'

export const SETTINGS_KEY = 'node/settings'

/** The settings with which `p2p setup --restore` recreates a coordinator whose config file is lost. */
export interface SavedSettings {
  labels?: Record<string, string>
  acme?: { directory: string; email: string }
  publicAddress?: string
}

/** Copies them into the vault, and so into its backups. */
export async function saveSettings(store: ControlStore, { labels, acme, publicAddress }: NodeConfig): Promise<void> {
  const settings: SavedSettings = {
    ...(Object.keys(labels).length > 0 && { labels }),
    ...(acme?.email && !acme.binding && !acme.caFile && { acme: { directory: acme.directory, email: acme.email } }),
    ...(publicAddress && { publicAddress }),
  }
  if (JSON.stringify(settings) !== JSON.stringify((await getJson(store, SETTINGS_KEY)) ?? {}))
    await put(store, SETTINGS_KEY, jsonValue(settings))
}
