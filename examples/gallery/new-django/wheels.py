"""wheels.py FOLDER PACKAGE…: packs installed packages as wheels, and prints them as requirements."""
import importlib
import importlib.metadata
import sys
import zipfile
from pathlib import Path

for name in sys.argv[2:]:
    module = name.replace('-', '_')
    installed = importlib.metadata.distribution(module)
    main = Path(importlib.import_module(module).__file__)
    package = main.parent if main.stem == '__init__' else main
    stem = f'{module}-{installed.version}'
    with zipfile.ZipFile(f'{sys.argv[1]}/{stem}-py3-none-any.whl', 'w', zipfile.ZIP_DEFLATED) as wheel:
        for file in [package, *package.rglob('*')]:
            if file.is_file() and file.suffix != '.pyc':
                wheel.write(file, file.relative_to(package.parent))
        for file, text in {
            'METADATA': f'Metadata-Version: 2.1\nName: {name}\nVersion: {installed.version}\n',
            'WHEEL': 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
            'entry_points.txt': installed.read_text('entry_points.txt') or '',
            'RECORD': '',
        }.items():
            wheel.writestr(f'{stem}.dist-info/{file}', text)
    print(f'{name}=={installed.version}')
