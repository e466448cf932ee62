import type { Format } from './style.ts'

/** The colour of a service's or project's status. */
export const STATUS_STYLES: Readonly<Record<string, Format>> = {
  failing: 'red',
  failed: 'red',
  degraded: 'yellow',
  updating: 'cyan',
  healthy: 'green',
  stopped: 'dim',
}
