from pathlib import Path

from pydantic_settings import BaseSettings


class Settings(BaseSettings):
    database_url: str = "postgresql+psycopg://localhost/files"
    secret_key: str
    upload_dir: Path = Path("uploads")


settings = Settings()
