from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated

import jwt
from fastapi import Depends, FastAPI, HTTPException, UploadFile
from fastapi.responses import FileResponse
from fastapi.security import OAuth2PasswordBearer, OAuth2PasswordRequestForm
from pwdlib import PasswordHash
from sqlmodel import Field, Session, SQLModel, create_engine

from .config import settings

engine = create_engine(settings.database_url)
passwords = PasswordHash.recommended()


class Account(SQLModel, table=True):
    username: str = Field(primary_key=True)
    password_hash: str


def get_session():
    with Session(engine) as session:
        yield session


def require_token(token: Annotated[str, Depends(OAuth2PasswordBearer("token"))]):
    try:
        jwt.decode(token, settings.secret_key, algorithms=["HS256"])
    except jwt.InvalidTokenError:
        raise HTTPException(401)


@asynccontextmanager
async def lifespan(app: FastAPI):
    SQLModel.metadata.create_all(engine)
    settings.upload_dir.mkdir(exist_ok=True)
    yield


Database = Annotated[Session, Depends(get_session)]
Credentials = Annotated[OAuth2PasswordRequestForm, Depends()]
app = FastAPI(lifespan=lifespan)


@app.get("/")
def home():
    return {"title": "Shared files"}


@app.post("/users/", status_code=201)
def register(form: Credentials, session: Database):
    session.add(Account(username=form.username, password_hash=passwords.hash(form.password)))
    session.commit()


@app.post("/token")
def login(form: Credentials, session: Database):
    account = session.get(Account, form.username)
    if not account or not passwords.verify(form.password, account.password_hash):
        raise HTTPException(401)
    return {"access_token": jwt.encode({"sub": account.username}, settings.secret_key), "token_type": "bearer"}


@app.post("/files/", dependencies=[Depends(require_token)])
def upload(file: UploadFile):
    (settings.upload_dir / Path(file.filename).name).write_bytes(file.file.read())


@app.get("/files/{name}", dependencies=[Depends(require_token)])
def download(name: str):
    return FileResponse(settings.upload_dir / name, filename=name)
