/** Whether an environment with this name is production itself, and not a copy of it. */
export function isProductionName(environment: string): boolean {
  return environment === 'production' || environment === 'prod'
}
