from datetime import timedelta

from django.core.mail import send_mail
from django.db.models import Count, Sum
from django.tasks import TaskContext, task
from django.utils import timezone

from nsqmesh.django import retries

from .models import Order


@task
def send_receipt(order_id: int) -> None:
    order = Order.objects.get(id=order_id)
    if order.has_receipt:  # A task may run twice.
        return
    send_mail(f"Receipt for order {order.id}", f"You have paid {order.total}.", None, [order.email])
    Order.objects.filter(id=order.id).update(has_receipt=True)


@task
@retries(max_attempts=2)  # Somebody is waiting for it.
def sum_up_sales() -> dict[str, int]:
    return Order.objects.aggregate(orders=Count("id"), sales=Sum("total", default=0))


@task(queue_name="periodic", takes_context=True)
def count_recent_orders(context: TaskContext, minutes: int) -> None:
    """The schedule in mesh.toml enqueues this. It may run late, so it counts back from its tick."""
    end = context.task_result.enqueued_at
    count = Order.objects.filter(placed_at__range=(end - timedelta(minutes=minutes), end)).count()
    print(f"orders in the {minutes} minutes before {timezone.localtime(end):%X}: {count}", flush=True)
