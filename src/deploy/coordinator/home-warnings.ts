import { homeFilesText } from '../../base/services/home-files.ts'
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

/** Warns about the files that a drain leaves in the home folders of a node's services. */
export function homesLeftOn(reports: ReturnType<Reconciler['reports']>, nodeId: string): string[] {
  const own = reports.get(nodeId)?.assignments ?? []
  return own.flatMap(({ service, homeEntry }) =>
    homeEntry === undefined
      ? []
      : `Warning: ${homeFilesText(service, homeEntry, nodeId)}. Elsewhere it starts without them, so move it back before you add the volume or erase ${nodeId}`,
  )
}
