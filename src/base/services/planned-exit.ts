/** An exit with code 0 that comes sooner is probably a mistake, such as a script that was deployed as a service. */
const WORK_MS_MIN = 2_000

/** Whether an exit with code 0 is part of normal work, as when a worker exits after some jobs to free its memory. */
export function isPlannedExit(ranMs: number): boolean {
  return ranMs >= WORK_MS_MIN
}
