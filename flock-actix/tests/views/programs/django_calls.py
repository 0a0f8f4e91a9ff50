"""Uses the inbox of the flock `shop` with Django. Takes an SQLite file, or the folder of PostgreSQL's socket."""

import os
import sys
from collections.abc import Callable

import django
from django.conf import settings

place, step = sys.argv[1:]
if os.path.isdir(place):
    database = {"ENGINE": "django.db.backends.postgresql", "HOST": place, "PORT": 5432, "NAME": "postgres", "USER": "billing"}
else:
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": place, "OPTIONS": {"timeout": 30}}
settings.configure(DATABASES={"default": database}, DEFAULT_AUTO_FIELD="django.db.models.BigAutoField")
django.setup()

from django.db import DatabaseError, models, transaction


class Call(models.Model):
    bird = models.TextField()
    method = models.TextField()
    args = models.JSONField(default=dict)

    class Meta:
        app_label = "shop"
        managed = False
        db_table = "flock_calls_shop"


class KeyedByBird(models.Model):
    """What a model of the view without an id must look like."""

    bird = models.TextField(primary_key=True)
    method = models.TextField()
    args = models.JSONField()

    class Meta:
        app_label = "shop"
        managed = False
        db_table = "flock_inbox_shop"


def booking(cents: int, model: type[models.Model] = Call) -> models.Model:
    return model(bird="wallet-1", method="book", args={"cents": cents})


def assert_refused(save: Callable[[], None], *words: str) -> None:
    try:
        save()
    except DatabaseError as error:
        assert any(it in str(error) for it in words), error
    else:
        raise AssertionError(f"no error says {words}")


def while_no_nest_runs() -> None:
    first, second, withdrawn = booking(1), booking(1), booking(999)
    for call in first, second, withdrawn:
        call.save()
    assert first.id < second.id < withdrawn.id
    assert Call.objects.get(id=withdrawn.id).args == {"cents": 999}
    assert withdrawn.delete()[0] == 1
    Call.objects.bulk_create([booking(2), booking(3)])
    with transaction.atomic():
        booking(999).save()
        transaction.set_rollback(True)

    first.args = {"cents": 999}
    assert_refused(first.save, "can't be changed")
    for cents in 3, 999:
        assert_refused(booking(cents, KeyedByBird).save, "can't be changed", "cannot modify")
    assert [it.args["cents"] for it in Call.objects.order_by("id")] == [1, 1, 2, 3]


def beside_a_nest() -> None:
    for cents in range(100):
        last = booking(cents)
        last.save()
    while Call.objects.exists():
        pass
    assert_refused(last.save, "can't be saved twice")


globals()[step]()
