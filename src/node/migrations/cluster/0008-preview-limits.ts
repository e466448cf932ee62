import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Migration } from '../migrations.ts'
import { rewriteJson } from '../rewrite-json.ts'

const DEFAULTS = { instances: 1, memoryMb: 1_024 }

/** The settings of previews had no limits before 3.11, and have had the defaults since. */
export function previewLimits({ store }: { store: ControlStore }): Migration {
  return {
    number: 8,
    title: 'Store the default limits of previews',
    apply: () => rewriteJson<object>(store, 'deploy/preview-settings/', (settings) => ({ ...DEFAULTS, ...settings })),
  }
}
