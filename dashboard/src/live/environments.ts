import type { ShownProject } from './use-projects.ts'

/**
 * Returns the name of the main project, of which this one is an environment, or else its own name. A repository records that. Otherwise an
 * environment is recognised as a project from the same file, whose name extends that of the main one.
 */
export function mainOf(project: ShownProject, projects: readonly ShownProject[]): string {
  if (project.preview) return project.preview.project
  if (project.repository) return project.repository.project
  const placeOf = ({ source, file }: ShownProject): string => [source?.remote, source?.path, file].join('/')
  // The projects are sorted, so the shortest name comes first.
  const main = projects.find(
    (other) => project.name.startsWith(`${other.name}-`) && placeOf(other) === placeOf(project),
  )
  return (main ?? project).name
}

/** Returns the main project with all its environments and previews. */
export function familyOf(project: ShownProject, projects: readonly ShownProject[]): ShownProject[] {
  const main = mainOf(project, projects)
  return projects.filter((other) => mainOf(other, projects) === main)
}

/** Lists the other deployed environments of a project. */
export function environmentsOf(name: string, projects: readonly ShownProject[]): string[] {
  const deployed = projects.filter(({ preview, services }) => !preview && services.length > 0)
  const project = deployed.find((each) => each.name === name)
  return project ? familyOf(project, deployed).flatMap((other) => (other === project ? [] : other.name)) : []
}
