from flask_login import LoginManager, UserMixin
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy.orm import Mapped, mapped_column

db = SQLAlchemy()
login_manager = LoginManager()


class User(UserMixin, db.Model):
    id: Mapped[str] = mapped_column(primary_key=True)
    password_hash: Mapped[str]


@login_manager.user_loader
def load_user(username):
    return db.session.get(User, username)
