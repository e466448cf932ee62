import { createContext, useContext } from 'react'
import type { ApiHost } from '../../../src/api/types.ts'
import type { ShownService } from './shown-service.ts'
import type { ShownProject } from './use-projects.ts'

interface OpenProject {
  project: ShownProject
  services: ShownService[]
  /** The hosts that route to its services, the main address first. */
  sites: ApiHost[]
  /** The names of its other environments. */
  environments: string[]
  isOperator: boolean
}

export const OpenProjectContext = createContext<OpenProject | undefined>(undefined)

/** Returns the project, environment or preview whose tab is shown. */
export function useOpenProject(): OpenProject {
  const open = useContext(OpenProjectContext)
  if (!open) throw new Error("useOpenProject() was called outside a project's page")
  return open
}
