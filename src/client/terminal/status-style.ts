import type { Format } from './style.ts'

/** The colour of the status of a service, an instance or a project. */
export const STATUS_STYLES: Readonly<Record<string, Format>> = {
  lost: 'red',
  failing: 'red',
  failed: 'red',
  restarting: 'red',
  degraded: 'yellow',
  starting: 'cyan',
  updating: 'cyan',
  healthy: 'green',
  stopped: 'dim',
}
