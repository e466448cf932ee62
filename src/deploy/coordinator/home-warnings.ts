import { homeFilesText } from '../../base/home-files.ts'
import type { Reconciler } from './reconciler.ts'

/** Warns about those of the services whose nodes report files in their home folders. */
export function homeWarnings(reports: ReturnType<Reconciler['reports']>, services: readonly string[]): string[] {
  return services.flatMap((service) => {
    for (const [nodeId, { assignments }] of reports) {
      const entry = assignments.find((each) => each.service === service)?.homeEntry
      if (entry !== undefined) return homeFilesText(service, entry, nodeId)
    }
    return []
  })
}
