import { lacksPip } from '../../../runtime/index.ts'
import { type DoctorFinding, warning } from './finding.ts'

export async function checkPip(): Promise<DoctorFinding[]> {
  if (!(await lacksPip())) return []

  const detail = 'python3 has no pip, so this node cannot install the packages of Python services and apps'
  return [warning('Python', detail, 'install python3-pip, python3-venv and python3-dev, and restart the node')]
}
