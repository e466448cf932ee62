/** Whether an environment with this name is production itself, and not a variant of it. */
export function isProductionName(environment: string): boolean {
  return environment === 'production' || environment === 'prod'
}
