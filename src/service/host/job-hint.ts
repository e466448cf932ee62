import { runsProgram } from '../../base/service-name.ts'
import type { ServiceSpec } from '../definition/service-spec.ts'

/** Appends advice to the exit reason if a program exited successfully right after starting. Such a program was probably meant to run as a job. */
export function withJobHint(reason: string, { kind, manifest }: ServiceSpec): string {
  // With another restart policy, a successful exit is expected.
  if (!runsProgram(kind) || (manifest.restart?.policy ?? 'always') !== 'always') return reason
  return `${reason} (a service must keep running. If this is a one-off or scheduled job, deploy it with --once or --cron. If the program daemonises, use its option to stay in the foreground)`
}
